// The program of ../README.md for C++.
#include <pg_lease.hpp>

#include <array>

namespace {

using namespace std::chrono_literals;
using Body = std::function<void()>;
using Locked = std::function<bool(int worker, const std::string &name, const Body &)>;
constexpr int main_thread = 4;

class Sql {
public:
    bool locked(const std::string &name, const Body &body) {
        if (!ask("SELECT lease_try($1, $2, '30 s')", name))
            return false;
        body();
        return ask("SELECT lease_release($1, $2)", name);
    }

private:
    bool ask(const char *sql, const std::string &name) {
        if (!connection_)
            connection_.reset(PQconnectdb(""), PQfinish);
        const char *const values[] = {name.c_str(), owner_.c_str()};
        PGresult *const result =
            PQexecParams(connection_.get(), sql, 2, nullptr, values, nullptr, nullptr, 0);
        if (PQntuples(result) != 1)
            throw std::runtime_error(PQerrorMessage(connection_.get()));
        const bool is_true = *PQgetvalue(result, 0, 0) == 't';
        PQclear(result);
        return is_true;
    }

    std::shared_ptr<PGconn> connection_;
    std::string owner_ = pg_lease::detail::unique_owner();
};

std::string measure(const Locked &locked, bool nests, int workers, double seconds) {
    const auto elapsed = [start = std::chrono::steady_clock::now()] {
        return std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
    };
    std::atomic<long> calls{0};
    std::atomic<long> granted{0};
    std::list<std::thread> threads;
    for (int i = 0; i < workers; i++)
        threads.emplace_back([&, i] {
            const Body body = [&] {
                if (nests)
                    locked(i, "b" + std::to_string(i), [] {});
            };
            for (; elapsed() < seconds; calls++)
                granted += locked(i, "a" + std::to_string(i), body) ? 1 : 0;
        });
    for (std::thread &thread : threads)
        thread.join();
    return std::to_string(calls) + " " + std::to_string(granted) + " " + std::to_string(elapsed());
}

} // namespace

int main() {
    const pg_lease::Leases leases;
    std::array<Sql, main_thread + 1> sessions;
    const Locked library = [&](int, const std::string &name, const Body &body) {
        return leases.run(name, 30s, [&](pg_lease::Lease &) { body(); });
    };
    const Locked sql = [&](int worker, const std::string &name, const Body &body) {
        return sessions.at(worker).locked(name, body);
    };
    std::list<pg_lease::Lease> held;
    std::cout << getpid() << " library sql" << std::endl;
    for (std::string order, argument; std::cin >> order >> argument;) {
        std::string answer = "held";
        if (order == "hold") {
            for (int i = 0; i < std::stoi(argument); i++)
                held.push_back(leases.acquire("held" + std::to_string(i)));
        } else {
            int workers = 0;
            double seconds = 0;
            std::cin >> workers >> seconds;
            const Locked &locked = argument == "sql" ? sql : library;
            const Body body = [&] {
                answer = measure(locked, order == "nested", workers, seconds);
            };
            if (order != "failed")
                body();
            else if (!locked(main_thread, "a0", body))
                return 1;
        }
        std::cout << answer << std::endl;
    }
}

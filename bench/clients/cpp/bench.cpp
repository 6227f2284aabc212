// The program of ../README.md for C++. The Redis lock is the usual recipe over hiredis: SET NX PX,
// and compare and delete. A waiter tries again after 50 to 150 ms.
#include <pg_lease.hpp>

#include <hiredis/hiredis.h>

#include <numeric>

namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;
using pg_lease::Duration;
using Body = std::function<void()>;
// Belongs to one worker. Returns whether it got the lock.
using Locked = std::function<bool(const std::string &name, Duration wait, const Body &)>;

const pg_lease::Leases &leases() {
    static const pg_lease::Leases all;
    return all;
}

bool by_library(const std::string &name, Duration wait, const Body &body) {
    pg_lease::Options options;
    options.wait = wait;
    return leases().run(name, options, [&](pg_lease::Lease &) { body(); });
}

class Redis {
public:
    Redis() {
        // NOLINTNEXTLINE(concurrency-mt-unsafe): no thread changes the environment
        const std::string url = std::getenv("REDIS_URL"); // redis://:PASSWORD@HOST:PORT
        const std::size_t password = url.find("//:") + 3;
        const std::size_t at = url.rfind('@');
        const std::size_t colon = url.rfind(':');
        context_.reset(redisConnect(url.substr(at + 1, colon - at - 1).c_str(),
                                    std::stoi(url.substr(colon + 1))),
                       redisFree);
        command("AUTH %s", url.substr(password, at - password).c_str());
        script_ = command("SCRIPT LOAD %s", "if redis.call('GET', KEYS[1]) ~= ARGV[1] then"
                                            " return 0 end return redis.call('DEL', KEYS[1])")
                      ->str;
    }

    bool operator()(const std::string &name, Duration wait, const Body &body) {
        const std::string owner = std::to_string(random_());
        const Clock::time_point called = Clock::now();
        while (command("SET %s %s NX PX 30000", name.c_str(), owner.c_str())->type !=
               REDIS_REPLY_STATUS) {
            if (std::chrono::floor<Duration>(Clock::now() - called) >= wait)
                return false;
            std::this_thread::sleep_for(50ms + random_() % 100 * 1ms);
        }
        body();
        return command("EVALSHA %s 1 %s %s", script_.c_str(), name.c_str(), owner.c_str())
                   ->integer == 1;
    }

private:
    template <class... Texts>
    std::shared_ptr<redisReply> command(const char *format, Texts... texts) {
        std::shared_ptr<redisReply> reply(
            static_cast<redisReply *>(redisCommand(context_.get(), format, texts...)),
            freeReplyObject);
        if (!reply || reply->type == REDIS_REPLY_ERROR)
            throw std::runtime_error(reply ? reply->str : context_->errstr);
        return reply;
    }

    std::shared_ptr<redisContext> context_;
    std::string script_;
    std::mt19937_64 random_{std::random_device()()};
};

class ShedLock {
public:
    explicit ShedLock(int worker) : owner_("worker " + std::to_string(worker)) {}

    bool operator()(const std::string &name, Duration, const Body &body) const {
        if (!updates("UPDATE shedlock SET lock_until = clock_timestamp() + '30 s', locked_at = "
                     "clock_timestamp(), locked_by = $2 WHERE name = $1 AND lock_until <= "
                     "clock_timestamp()",
                     name))
            return false;
        body();
        return updates("UPDATE shedlock SET lock_until = clock_timestamp()"
                       " WHERE name = $1 AND locked_by = $2",
                       name);
    }

private:
    bool updates(const char *sql, const std::string &name) const {
        const char *const values[] = {name.c_str(), owner_.c_str()};
        const std::shared_ptr<PGresult> result(
            PQexecParams(connection_.get(), sql, 2, nullptr, values, nullptr, nullptr, 0), PQclear);
        if (PQresultStatus(result.get()) != PGRES_COMMAND_OK)
            throw std::runtime_error(PQerrorMessage(connection_.get()));
        return *PQcmdTuples(result.get()) == '1';
    }

    std::shared_ptr<PGconn> connection_{PQconnectdb(""), PQfinish};
    std::string owner_;
};

Locked lock_of(const std::string &contender, int worker) {
    if (contender == "redis")
        return Redis();
    if (contender == "shedlock")
        return ShedLock(worker);
    return by_library;
}

double seconds_since(Clock::time_point time) {
    return std::chrono::duration<double>(Clock::now() - time).count();
}

// Makes one call. Returns its wait in seconds.
double call(const std::string &order, const Locked &locked, std::size_t worker) {
    static std::atomic<long> orders{0};
    static const std::string prefix = "order " + std::to_string(getpid()) + " ";
    const bool waits = order == "queue";
    std::string name = "turn";
    if (!waits)
        name = order == "new" ? prefix + std::to_string(orders++) : "job " + std::to_string(worker);
    const Clock::time_point called = Clock::now();
    double waited = 0;
    const auto body = [&] {
        if (!waits)
            return;
        waited = seconds_since(called);
        std::this_thread::sleep_for(1ms);
    };
    if (!locked(name, waits ? pg_lease::Options::forever : 0s, body))
        throw std::runtime_error("a call got no lock");
    return waited;
}

void in_threads(std::size_t count, const std::function<void(std::size_t)> &work) {
    std::list<std::jthread> threads;
    for (std::size_t i = 0; i < count; i++)
        threads.emplace_back(work, i);
}

void measure(const std::string &order, const std::vector<Locked> &workers, double seconds) {
    const Clock::time_point began = Clock::now();
    std::atomic<long> calls{0};
    std::vector<double> longest(workers.size());
    in_threads(workers.size(), [&](std::size_t i) {
        for (; seconds_since(began) < seconds; calls++)
            longest[i] = std::max(longest[i], call(order, workers[i], i));
    });
    std::cout << calls << ' ' << seconds_since(began) << ' ' << std::ranges::max(longest)
              << std::endl;
}

// Returns the measured duration in seconds.
double random_sleep() {
    thread_local std::minstd_rand random(std::random_device{}());
    const Clock::time_point began = Clock::now();
    std::this_thread::sleep_for(std::uniform_real_distribution<>()(random) * 20ms);
    return seconds_since(began);
}

// Makes one request. Returns the seconds that the lock has added to it.
double request(const Locked &locked, std::size_t worker) {
    random_sleep();
    const Clock::time_point called = Clock::now();
    double slept = 0;
    if (!locked("job " + std::to_string(worker), 10s, [&] { slept = random_sleep(); }))
        throw std::runtime_error("a call got no lock");
    return seconds_since(called) - slept;
}

void measure_requests(const std::vector<Locked> &workers, double seconds) {
    const Clock::time_point began = Clock::now();
    std::mutex mutex;
    std::vector<double> times;
    in_threads(workers.size(), [&](std::size_t i) {
        while (seconds_since(began) < seconds) {
            const double time = request(workers[i], i);
            const std::lock_guard guard(mutex);
            times.push_back(time);
        }
    });
    std::cout << times.size() << ' ' << std::accumulate(times.begin(), times.end(), 0.0);
    for (const double time : times)
        std::cout << ' ' << time;
    std::cout << std::endl;
}

} // namespace

int main(int, char **argv) {
    std::vector<Locked> workers(std::stoi(argv[2]));
    for (std::size_t i = 0; i < workers.size(); i++)
        workers[i] = lock_of(argv[1], static_cast<int>(i));
    std::list<pg_lease::Lease> held;
    double amount = 0;
    for (std::string order; std::cin >> order >> amount;) {
        if (order == "hold") {
            for (int i = 0; i < amount; i++)
                held.push_back(leases().acquire("held" + std::to_string(i)));
            std::cout << "held" << std::endl;
        } else if (order == "request") {
            measure_requests(workers, amount);
        } else {
            measure(order, workers, amount);
        }
    }
}

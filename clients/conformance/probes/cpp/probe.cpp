// probe.cpp: takes leases with pg_lease.hpp and works, as clients/conformance/README.md
// describes.
#include <pg_lease.hpp>

#include <cstdlib>
#include <iomanip>
#include <map>
#include <sstream>

#include <sys/wait.h>

namespace {

using namespace std::chrono_literals;
using pg_lease::Lease;
using pg_lease::Leases;

constexpr auto step = 5ms;
pg_lease::Duration ttl;

void print(const std::string &words) {
    const auto clock = std::chrono::system_clock::now().time_since_epoch();
    const auto microseconds = std::chrono::duration_cast<std::chrono::microseconds>(clock).count();
    std::ostringstream line;
    line << microseconds / 1000000 << '.' << std::setw(6) << std::setfill('0')
         << microseconds % 1000000 << ' ' << words << '\n';
    static std::mutex mutex;
    const std::lock_guard guard(mutex);
    std::cout << line.str() << std::flush;
}

void tell(const std::string &message) {
    std::cerr << message + "\n";
}

struct OwnError : std::runtime_error {
    OwnError() : std::runtime_error("the work failed") {}
};

// Leaves all scopes of the child.
struct ForkedChild {};

pg_lease::Duration seconds(const char *text) {
    return std::chrono::duration_cast<pg_lease::Duration>(
        std::chrono::duration<double>(std::strtod(text, nullptr)));
}

// a,b stands for two names.
std::vector<std::string> names_in(const std::string &list) {
    std::vector<std::string> names;
    std::istringstream words(list);
    for (std::string word; std::getline(words, word, ',');)
        names.push_back(word);
    return names;
}

// The standard input, which is a pipe.
class Input {
public:
    // Takes a step's time. Returns whether the input goes on.
    bool goes_on() {
        pollfd input = {STDIN_FILENO, POLLIN, 0};
        if (poll(&input, 1, static_cast<int>(step.count())) <= 0)
            return true;
        char bytes[64];
        const ssize_t count = read(STDIN_FILENO, bytes, sizeof bytes);
        lines_ += std::count(bytes, bytes + std::max<ssize_t>(count, 0), '\n');
        return count > 0;
    }
    bool takes_line() {
        const bool has_line = lines_ > 0;
        lines_ -= has_line ? 1 : 0;
        return has_line;
    }

private:
    std::ptrdiff_t lines_ = 0;
};

Leases &leases() {
    static Leases all;
    return all;
}

// Ends the wait for the lease when the input ends: by a signal, as most programs are told to end.
class Patience {
public:
    Patience() {
        struct sigaction action = {};
        action.sa_handler = [](int) { leases().stop(); };
        sigaction(SIGUSR1, &action, nullptr);
        watcher_ = std::thread([this] {
            pollfd input = {STDIN_FILENO, 0, 0};
            while (!is_over_)
                if (poll(&input, 1, 10) > 0) {
                    kill(getpid(), SIGUSR1);
                    return;
                }
        });
    }
    ~Patience() {
        is_over_ = true;
        watcher_.join();
    }
    Patience(const Patience &) = delete;
    Patience &operator=(const Patience &) = delete;

private:
    std::atomic<bool> is_over_{false};
    std::thread watcher_;
};

// A connection of the work's own.
class Database {
public:
    Database() {
        if (PQstatus(connection_) != CONNECTION_OK)
            throw std::runtime_error(PQerrorMessage(connection_));
    }
    ~Database() { PQfinish(connection_); }
    Database(const Database &) = delete;
    Database &operator=(const Database &) = delete;

    PGconn *get() const { return connection_; }
    bool run(const std::string &sql) const {
        PGresult *const result = PQexec(connection_, sql.c_str());
        const bool is_fine =
            PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK;
        PQclear(result);
        return is_fine;
    }

private:
    PGconn *connection_ = PQconnectdb("");
};

void work(Lease &lease, Input &input) {
    do {
        lease.check();
        print("tick");
    } while (input.goes_on());
}

void work_blindly(Lease &, Input &input) {
    while (input.goes_on()) {
    }
}

void work_slowly(Lease &lease, Input &input) {
    try {
        work(lease, input);
    } catch (const pg_lease::Lost &) {
        while (input.goes_on())
            print("late");
        throw;
    }
}

void fail(Lease &lease, Input &input) {
    try {
        work(lease, input);
    } catch (const pg_lease::Lost &) {
        throw OwnError();
    }
    throw OwnError();
}

void write_fenced(Lease &lease, Input &input) {
    const Database database;
    std::atomic<bool> is_told{false};
    lease.on_lost([&is_told] {
        print("told");
        is_told = true;
    });
    while (input.goes_on()) {
        if (!input.takes_line())
            continue;
        database.run("BEGIN");
        try {
            lease.fence(database.get());
        } catch (const pg_lease::Lost &) {
            for (int i = 0; i < 200 && !is_told; i++)
                std::this_thread::sleep_for(step);
            throw;
        }
        for (const auto &[name, token] : lease.tokens())
            database.run("INSERT INTO written VALUES (" + std::to_string(token) + ")");
        if (database.run("COMMIT"))
            print("wrote");
    }
}

void set_note(Lease &lease, Input &input) {
    const Database database;
    while (input.goes_on())
        if (input.takes_line()) {
            // NOLINTNEXTLINE(concurrency-mt-unsafe): no thread changes the environment
            lease.set_note(database.get(), std::getenv("PROBE_NOTE"));
            print("noted");
        }
}

void fence_in_autocommit(Lease &lease, Input &input) {
    const Database database;
    try {
        lease.fence(database.get());
    } catch (const pg_lease::Error &) {
        print("refused");
    }
    work(lease, input);
}

void query(Lease &lease, Input &) {
    const Database database;
    PGcancel *const ticket = PQgetCancel(database.get());
    lease.on_lost([ticket] {
        char error[256];
        PQcancel(ticket, error, sizeof error);
        PQfreeCancel(ticket);
    });
    database.run("SELECT pg_sleep(20)");
    print("ended");
}

// Returns in the parent only.
void fork_child() {
    const pid_t child = fork();
    if (child == 0)
        throw ForkedChild();
    waitpid(child, nullptr, 0);
    print("forked");
}

void hold_twice(Lease &lease, Input &input) {
    Leases others;
    for (const Leases *each : {&leases(), &others})
        print(each->run(lease.name(), 3s, [](Lease &) {}) ? "second held" : "second busy");
    fork_child();
    work(lease, input);
}

// Blocks longer than the lease would last without renewals.
void block(Lease &lease, Input &input) {
    lease.check();
    print("tick");
    std::this_thread::sleep_for(ttl);
    work(lease, input);
}

using Work = void (*)(Lease &, Input &);

Work work_of(const std::string &mode) {
    const std::map<std::string, Work> modes = {
        {"work", work},        {"blind", work_blindly}, {"block", block},
        {"slow", work_slowly}, {"fail", fail},          {"fence", write_fenced},
        {"query", query},      {"twice", hold_twice},   {"autocommit", fence_in_autocommit},
        {"note", set_note}};
    return modes.at(mode);
}

std::string tokens_of(const Lease &lease) {
    std::string tokens;
    for (const auto &[name, token] : lease.tokens())
        tokens += (tokens.empty() ? "" : ",") + std::to_string(token);
    return tokens;
}

// Without a time to wait it tries once, by run(). Returns false if the lease is not acquired.
bool hold(const std::string &list, pg_lease::Options options, const char *wait, Work work) {
    const std::vector<std::string> names = names_in(list);
    const auto begin = [work](Lease &lease) {
        print("held " + tokens_of(lease));
        Input input;
        work(lease, input);
    };
    if (wait == nullptr)
        return leases().run(names, options, begin);
    if (std::string(wait) != "forever")
        options.wait = seconds(wait);
    std::optional<Lease> lease;
    {
        const Patience patience;
        lease = leases().acquire(names, options);
    }
    begin(*lease);
    lease->release();
    return true;
}

std::string outcome_of(const std::function<bool()> &call) {
    try {
        return call() ? "done" : "busy";
    } catch (const pg_lease::Lost &loss) {
        tell(loss.what());
        return "lost";
    } catch (const pg_lease::NotAcquired &) {
        return "busy";
    } catch (const OwnError &) {
        return "own";
    } catch (const pg_lease::Error &error) {
        tell(error.what());
        return "error " + error.sqlstate();
    }
}

// A job of the mode `many`
class Job {
public:
    void order(const std::string &word) {
        const std::lock_guard guard(mutex_);
        orders_.push_back(word);
        changed_.notify_one();
    }

    void obey(const std::string &id, Lease &lease) {
        lease.on_lost([id] { print("told " + id); });
        const std::string run = " " + lease.run_key() + " " + std::to_string(lease.run_attempt());
        print("held " + id + " " + tokens_of(lease) + (lease.run_attempt() > 0 ? run : ""));
        for (std::string word; (word = next()) != "return"; print("did " + id)) {
            if (word == "fail")
                throw OwnError();
            if (word == "check" && !lease.lost())
                print("passed " + id);
            call(word, lease);
        }
    }

    void commit() {
        const std::lock_guard guard(mutex_);
        fenced_->run("COMMIT");
    }

private:
    void call(const std::string &word, Lease &lease) {
        if (word == "release")
            lease.release();
        if (word == "hand_over")
            lease.hand_over(Database().get());
        if (word == "note")
            outcome_of([&] {
                lease.set_note(Database().get(), "note");
                return true;
            });
        if (word == "nest")
            wait_for(lease.name(), 1s);
        if (word == "await")
            wait_for("inner", 60s);
        if (word == "fence")
            fence(lease);
        if (word == "finish") {
            const Database database;
            database.run("BEGIN; INSERT INTO written VALUES (" + tokens_of(lease) + ")");
            lease.finish(database.get());
            database.run("COMMIT");
        }
    }

    static void wait_for(const std::string &name, pg_lease::Duration wait) {
        pg_lease::Options options;
        options.wait = wait;
        leases().run(name, options, [](Lease &) {});
    }

    void fence(const Lease &lease) {
        const std::lock_guard guard(mutex_);
        fenced_ = std::make_unique<Database>();
        fenced_->run("BEGIN");
        if (lease.run_attempt() > 0)
            lease.finish(fenced_->get());
        else
            lease.fence(fenced_->get());
    }

    std::string next() {
        std::unique_lock lock(mutex_);
        changed_.wait(lock, [this] { return obeyed_ < orders_.size(); });
        return orders_[obeyed_++];
    }

    std::mutex mutex_;
    std::condition_variable changed_;
    std::vector<std::string> orders_;
    std::size_t obeyed_ = 0;
    std::unique_ptr<Database> fenced_;
};

pg_lease::Options read_options(std::istream &words) {
    pg_lease::Options options(ttl);
    const std::map<std::string, pg_lease::OptionalDuration *> times = {
        {"wait", &options.wait},
        {"keep", &options.keep},
        {"once_per", &options.once_per},
        {"start", &options.start}};
    for (std::string option, value; std::getline(words >> std::ws, option, '=') >> value;)
        if (option == "ttl")
            options.ttl = seconds(value.c_str());
        else if (option == "zone")
            options.zone = value;
        else if (option == "once")
            options.once = value;
        else if (option == "attempts")
            options.attempts = std::stoi(value);
        else
            *times.at(option) = seconds(value.c_str());
    return options;
}

// The library of version 1.2 has no events.
template <class Object> Object with_events(const pg_lease::Limits &limits) {
    const auto on_event = [](const auto &event) {
        tell("event " + event.kind + " " + event.name + " " + std::to_string(event.token) + " " +
             std::to_string(std::chrono::duration<double>(event.latency).count()));
    };
    if constexpr (std::is_constructible_v<Object, std::string, pg_lease::Limits,
                                          decltype(on_event)>)
        return Object("", limits, on_event);
    throw std::runtime_error("the library has no events");
}

void start(const std::string &id, const std::function<bool()> &call) {
    std::thread([id, call] { print("end " + id + " " + outcome_of(call)); }).detach();
}

[[noreturn]] void run_many() {
    pg_lease::Limits limits;
    // NOLINTBEGIN(concurrency-mt-unsafe): there is no other thread yet
    if (const char *const connections = std::getenv("PROBE_CONNECTIONS"))
        limits.connections = std::stoi(connections);
    if (const char *const waits = std::getenv("PROBE_WAITS"))
        limits.waits = std::stoi(waits);
    const bool has_events = std::getenv("PROBE_EVENTS") != nullptr;
    // NOLINTEND(concurrency-mt-unsafe)
    leases() = has_events ? with_events<Leases>(limits) : Leases("", limits);
    print("ready");
    std::map<std::string, Job> jobs;
    for (std::string line; std::getline(std::cin, line);) {
        std::istringstream words(line);
        std::string order;
        std::string id;
        std::string names;
        words >> order >> id >> names;
        Job &job = jobs[id];
        const auto run = [&job, id, names, options = read_options(words)] {
            return leases().run(names_in(names), options,
                                [&](Lease &lease) { job.obey(id, lease); });
        };
        if (order == "run")
            start(id, run);
        else if (order == "release_all")
            start(id, [id] {
                leases().release_all(id);
                return true;
            });
        else if (order == "commit")
            job.commit();
        else if (order == "close")
            std::thread([] {
                leases().close();
                print("closed");
            }).detach();
        else
            job.order(order);
    }
    std::_Exit(0);
}

void print_numbers(const pg_lease::Options &options) {
    const pg_lease::detail::Times times(options);
    std::string line = "numbers";
    for (const pg_lease::Duration each :
         {times.grace, times.margin(), times.between_renewals(), times.patience(),
          pg_lease::Duration(times.connect_timeout())})
        line += " " + std::to_string(each.count());
    print(line);
}

} // namespace

// The thread that still connects over a silent network when the process exits
extern "C" const char *__tsan_default_suppressions() {
    return "race:krb5\nrace:k5crypto\n";
}

// Most scenarios with many jobs end by SIGKILL, so a race must end the probe at once.
extern "C" const char *__tsan_default_options() {
    return "halt_on_error=1";
}

int main(int argc, char **argv) {
    if (argc < 4) {
        std::cerr << "usage: probe MODE NAME TTL [WAIT]\n";
        return 64;
    }
    try {
        ttl = seconds(argv[3]);
        pg_lease::Options options(ttl);
        // NOLINTNEXTLINE(concurrency-mt-unsafe): there is no other thread yet
        if (const char *const keep = std::getenv("PROBE_KEEP"))
            options.keep = seconds(keep);
        if (std::string(argv[1]) == "numbers")
            print_numbers(options);
        else if (std::string(argv[1]) == "many")
            run_many();
        else
            print(outcome_of([&] {
                return hold(argv[2], options, argc > 4 ? argv[4] : nullptr, work_of(argv[1]));
            }));
    } catch (const ForkedChild &) {
        return 0;
    } catch (const std::exception &error) {
        std::cerr << error.what() << '\n';
        return 1;
    }
    return 0;
}

// The modes of the probe that hold one lease, or one list of leases.
#pragma once

#include "common.hpp"

#include <sys/wait.h>

namespace probe {

constexpr auto step = 5ms;

// Leaves all scopes of the child.
struct ForkedChild {};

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

inline void work(Lease &lease, Input &input) {
    do {
        lease.check();
        print("tick");
    } while (input.goes_on());
}

inline void work_blindly(Lease &, Input &input) {
    while (input.goes_on()) {
    }
}

inline void work_slowly(Lease &lease, Input &input) {
    try {
        work(lease, input);
    } catch (const pg_lease::Lost &) {
        while (input.goes_on())
            print("late");
        throw;
    }
}

inline void fail(Lease &lease, Input &input) {
    try {
        work(lease, input);
    } catch (const pg_lease::Lost &) {
        throw OwnError();
    }
    throw OwnError();
}

inline void write_fenced(Lease &lease, Input &input) {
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

inline void set_note(Lease &lease, Input &input) {
    const Database database;
    while (input.goes_on())
        if (input.takes_line()) {
            // NOLINTNEXTLINE(concurrency-mt-unsafe): no thread changes the environment
            lease.set_note(database.get(), std::getenv("PROBE_NOTE"));
            print("noted");
        }
}

inline void fence_in_autocommit(Lease &lease, Input &input) {
    const Database database;
    try {
        lease.fence(database.get());
    } catch (const pg_lease::Error &) {
        print("refused");
    }
    work(lease, input);
}

inline void query(Lease &lease, Input &) {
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
inline void fork_child() {
    const pid_t child = fork();
    if (child == 0)
        throw ForkedChild();
    waitpid(child, nullptr, 0);
    print("forked");
}

inline void hold_twice(Lease &lease, Input &input) {
    Leases others;
    for (const Leases *each : {&leases(), &others})
        print(each->run(lease.name(), 3s, [](Lease &) {}) ? "second held" : "second busy");
    fork_child();
    work(lease, input);
}

// Blocks longer than the lease would last without renewals.
inline void block(Lease &lease, Input &input) {
    lease.check();
    print("tick");
    std::this_thread::sleep_for(ttl);
    work(lease, input);
}

using Work = void (*)(Lease &, Input &);

inline Work work_of(const std::string &mode) {
    const std::map<std::string, Work> modes = {
        {"work", work},        {"blind", work_blindly}, {"block", block},
        {"slow", work_slowly}, {"fail", fail},          {"fence", write_fenced},
        {"query", query},      {"twice", hold_twice},   {"autocommit", fence_in_autocommit},
        {"note", set_note}};
    return modes.at(mode);
}

// Without a time to wait it tries once, by run(). Returns false if the lease is not acquired.
inline bool hold(const std::string &list, pg_lease::Options options, const char *wait, Work work) {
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

} // namespace probe

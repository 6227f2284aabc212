// driver MODE WHAT CLIENTS [SIZE]: the program of one contender, for bench/turns.bash. It connects
// its clients once, and lets them work for the seconds on each line of its input.
// In these modes, the clients share one thread for each core:
//   sql SCRIPT          a script of bench/sql, with SIZE leases
//   sql-batch SCRIPT    the same, but each run of the script counts as SIZE operations
//   redis WORKLOAD      see redis_client
// In these modes, each client has a thread:
//   tries CONTENDER     failed attempts at one lock that another client holds
//   cycles CONTENDER    acquire and release, with one lock for each client
//   handover CONTENDER  one lock, for which all clients wait. The response also has the
//                       microseconds from a release to the next grant: the median of this turn, and
//                       the 99th percentile of all turns so far.
#include "contender.hpp"

#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <functional>
#include <iostream>
#include <mutex>
#include <stdexcept>
#include <thread>
#include <vector>

namespace peers {

std::string environment(const char *variable) {
    const char *value = std::getenv(variable);
    if (!value)
        throw std::runtime_error(std::string(variable) + " is not set");
    return value;
}

namespace {

using Clock = std::chrono::steady_clock;
using Seconds = std::chrono::duration<double>;
constexpr auto hold = std::chrono::milliseconds(2); // lets the last holder queue again

[[noreturn]] void fail(const char *what) {
    std::fprintf(stderr, "driver: %s\n", what);
    std::_Exit(1);
}

template <typename Client>
std::unique_ptr<Client> require(std::unique_ptr<Client> client, const std::string &contender) {
    if (!client)
        throw std::runtime_error("there is no contender \"" + contender + "\" here");
    return client;
}

std::unique_ptr<Taker> taker(const std::string &contender, const std::string &owner) {
    auto client = postgres_taker(contender, owner);
    if (!client)
        client = redis_taker(contender, owner);
    return require(client ? std::move(client) : etcd_taker(contender, owner), contender);
}

std::unique_ptr<Waiter> waiter(const std::string &contender, const std::string &owner) {
    auto client = postgres_waiter(contender, owner);
    if (!client)
        client = redis_waiter(contender, owner);
    return require(client ? std::move(client) : etcd_waiter(contender, owner), contender);
}

// Runs `body` in so many threads, and waits for them. An error in one thread ends the process.
void in_threads(int count, const std::function<void(int)> &body) {
    std::vector<std::thread> threads;
    for (int number = 0; number < count; number++)
        threads.emplace_back([number, &body] {
            try {
                body(number);
            } catch (const std::exception &error) {
                fail(error.what());
            }
        });
    for (std::thread &thread : threads)
        thread.join();
}

std::string owner_of(int client) {
    return "bench " + std::to_string(client);
}

// Answers each line of the input. `work` gets the number of its thread and the end of the turn, and
// returns how many operations it has completed.
void serve_rates(int threads, const std::function<long(int, Clock::time_point)> &work) {
    for (double seconds = 0; std::cin >> seconds;) {
        const auto began = Clock::now();
        const auto end = began + std::chrono::duration_cast<Clock::duration>(Seconds(seconds));
        std::atomic<long> operations = 0;
        in_threads(threads, [&](int thread) { operations += work(thread, end); });
        std::cout << operations << ' ' << Seconds(Clock::now() - began).count() << std::endl;
    }
}

using AsyncClients = std::vector<std::unique_ptr<AsyncClient>>;

// Keeps the clients busy until `end`. Each finishes its operation, so that no lock stays held.
long multiplex(const AsyncClients &clients, Clock::time_point end) {
    const int poller = epoll_create1(0);
    for (const auto &client : clients) {
        epoll_event event{EPOLLIN, {client.get()}};
        if (epoll_ctl(poller, EPOLL_CTL_ADD, client->socket(), &event) != 0)
            throw std::runtime_error("epoll_ctl failed");
        client->send();
    }
    long operations = 0;
    std::vector<epoll_event> events(clients.size());
    for (int busy = static_cast<int>(clients.size()); busy > 0;) {
        const int ready = epoll_wait(poller, events.data(), busy, -1);
        for (int i = 0; i < ready; i++) {
            auto *client = static_cast<AsyncClient *>(events[i].data.ptr);
            const int completed = client->receive();
            operations += completed;
            if (completed == 0 || Clock::now() < end)
                client->send();
            else
                busy--;
        }
    }
    close(poller);
    return operations;
}

void serve_async(int clients, const std::function<std::unique_ptr<AsyncClient>(int)> &connect) {
    const int threads = std::min(clients, static_cast<int>(std::thread::hardware_concurrency()));
    std::vector<AsyncClients> of_thread(threads);
    for (int client = 0; client < clients; client++)
        of_thread[client % threads].push_back(connect(client));
    serve_rates(threads, [&](int thread, auto end) { return multiplex(of_thread[thread], end); });
}

void serve_takers(const std::string &contender, int clients, void (*operation)(Taker &, int)) {
    std::vector<std::unique_ptr<Taker>> takers;
    for (int client = 0; client < clients; client++)
        takers.push_back(taker(contender, owner_of(client)));
    serve_rates(clients, [&](int client, auto end) {
        long operations = 0;
        for (; Clock::now() < end; operations++)
            operation(*takers[client], client);
        return operations;
    });
}

void fail_to_take(Taker &client, int) {
    if (client.take("held"))
        throw std::runtime_error("a try got what is held");
}

void take_and_release(Taker &client, int number) {
    const std::string name = "job " + std::to_string(number);
    if (!client.take(name))
        throw std::runtime_error("a lock of one's own was not to be had");
    client.release(name);
}

// The grants of one turn, and the time that each of them took. The turn starts after one grant for
// each client, because the queue is still forming until then. The mutex protects all members.
class Grants {
public:
    Grants(int clients, Seconds length) : warm_up(clients), length(length) {}

    // Called by the client that got the lock. Returns false once the turn is over.
    bool begin() {
        const auto now = Clock::now();
        const std::lock_guard<std::mutex> guard(mutex);
        if (++count <= warm_up) {
            started = now;
        } else if (!is_over) {
            latencies.push_back(std::chrono::duration<double, std::micro>(now - released).count());
            is_over = now - started >= length;
        }
        changed.notify_all();
        return !is_over;
    }

    // Called just before the release. Returns the number of the grant.
    long end() {
        const std::lock_guard<std::mutex> guard(mutex);
        released = Clock::now();
        return count;
    }

    // Without a queue, the client that releases the lock would otherwise get it again each time.
    void await_next(long grant) {
        std::unique_lock<std::mutex> guard(mutex);
        changed.wait(guard, [&] { return count > grant; });
    }

    // For use after the clients' threads have ended.
    long total() const { return count; }
    const std::vector<double> &measured() const { return latencies; }

private:
    const int warm_up;
    const Seconds length;
    std::mutex mutex;
    std::condition_variable changed;
    Clock::time_point started;
    Clock::time_point released;
    long count = 0;
    bool is_over = false;
    std::vector<double> latencies;
};

double percentile(std::vector<double> values, std::size_t percent) {
    std::sort(values.begin(), values.end());
    return values[values.size() * percent / 100];
}

void serve_handovers(const std::string &contender, int clients) {
    std::vector<std::unique_ptr<Waiter>> waiters;
    for (int client = 0; client < clients; client++)
        waiters.push_back(waiter(contender, owner_of(client)));
    std::vector<double> all;
    for (double seconds = 0; std::cin >> seconds;) {
        const auto began = Clock::now();
        Grants grants(clients, Seconds(seconds));
        in_threads(clients, [&](int number) {
            Waiter &client = *waiters[number];
            for (client.wait(); grants.begin(); client.wait()) {
                std::this_thread::sleep_for(hold);
                const long grant = grants.end();
                client.release();
                grants.await_next(grant);
            }
            client.release();
        });
        all.insert(all.end(), grants.measured().begin(), grants.measured().end());
        std::cout << grants.total() << ' ' << Seconds(Clock::now() - began).count() << ' '
                  << percentile(grants.measured(), 50) << ' ' << percentile(all, 99) << std::endl;
    }
}

void run(int argc, char **argv) {
    if (argc != 4 && argc != 5)
        throw std::runtime_error("usage: driver MODE WHAT CLIENTS [SIZE]");
    const std::string mode = argv[1];
    const std::string what = argv[2];
    const int clients = std::stoi(argv[3]);
    const int size = argc == 5 ? std::stoi(argv[4]) : 1;
    if (mode == "sql" || mode == "sql-batch") {
        const int operations = mode == "sql" ? 1 : size;
        serve_async(clients, [&](int i) { return sql_client(what, i, size, operations); });
    } else if (mode == "redis") {
        serve_async(clients, [&](int i) { return redis_client(what, i, size); });
    } else if (mode == "tries") {
        taker(what, "other holder")->take("held"); // unless it is held already
        serve_takers(what, clients, fail_to_take);
    } else if (mode == "cycles") {
        serve_takers(what, clients, take_and_release);
    } else if (mode == "handover") {
        serve_handovers(what, clients);
    } else {
        throw std::runtime_error("there is no mode \"" + mode + "\"");
    }
}

} // namespace
} // namespace peers

int main(int argc, char **argv) {
    try {
        peers::run(argc, argv);
    } catch (const std::exception &error) {
        peers::fail(error.what());
    }
}

// The clients of `make bench-peers`. Like the clients of pgbench, each has its own connection and
// at most one active request. The environment has the addresses.
// Invariant: a call throws if it did not do what is measured.
#ifndef LEASE_PEERS_CONTENDER_HPP
#define LEASE_PEERS_CONTENDER_HPP

#include <memory>
#include <string>

namespace peers {

// Tries to take a lock.
class Taker {
public:
    virtual ~Taker() = default;
    virtual bool take(const std::string &name) = 0;
    virtual void release(const std::string &name) = 0;
};

// Waits for the one lock that all waiting clients share.
class Waiter {
public:
    virtual ~Waiter() = default;
    virtual void wait() = 0;
    virtual void release() = 0;
};

// Repeats a sequence of requests. Sending and receiving are separate calls, so that one thread can
// serve many clients, as in pgbench and redis-benchmark.
class AsyncClient {
public:
    virtual ~AsyncClient() = default;
    virtual int socket() const = 0;
    virtual void send() = 0;
    // Returns how many operations the response completes, or 0 if they need another request.
    virtual int receive() = 0;
};

// Runs a script of bench/sql, which counts as `operations`. `size` is the number of leases.
std::unique_ptr<AsyncClient> sql_client(const std::string &path, int client, int size,
                                        int operations);
// The workloads are tries, pipelined_tries, cycles, and renewals of `size` keys.
std::unique_ptr<AsyncClient> redis_client(const std::string &workload, int client, int size);

// Each client passes its own owner. Returns nullptr if this file does not implement the contender.
std::unique_ptr<Taker> postgres_taker(const std::string &contender, const std::string &owner);
std::unique_ptr<Taker> redis_taker(const std::string &contender, const std::string &owner);
std::unique_ptr<Taker> etcd_taker(const std::string &contender, const std::string &owner);
std::unique_ptr<Waiter> postgres_waiter(const std::string &contender, const std::string &owner);
std::unique_ptr<Waiter> redis_waiter(const std::string &contender, const std::string &owner);
std::unique_ptr<Waiter> etcd_waiter(const std::string &contender, const std::string &owner);

// Returns a required variable of the environment.
std::string environment(const char *variable);

} // namespace peers

#endif

// The client runs a contender's operations against the server, one statement at a time, and records
// the invocation and completion of each.
// Invariant: an indeterminate outcome is never recorded as definite, nor a definite one as unknown.
#ifndef LEASE_CHAOS_CLIENT_HPP
#define LEASE_CHAOS_CLIENT_HPP

#include "config.hpp"
#include "events.hpp"
#include "server.hpp"

#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace chaos {

std::string name_of_lease(int lease);
std::string owner_of(int contender);
std::string interval(Usec duration);

// Returns true for errors that a client must expect while faults are injected.
bool is_expected(const std::string &sqlstate);

class Client {
public:
    Client(const Config &config, const EventWriter &events, SharedState &shared, Random &rng);

    // Reconnects with random settings, sometimes through the proxy. After a lost connection, the
    // client randomly keeps its identity or continues as a new contender.
    void connect();
    void new_contender();

    // Each operation is one statement. A transaction continues only after `ok` or `denied`.
    Outcome try_lease(int lease, Usec ttl);
    Outcome try_any(const std::vector<int> &leases, Usec ttl);
    Outcome try_all(const std::vector<int> &leases, Usec ttl);
    Outcome acquire(int lease, Usec ttl, Usec wait);
    Outcome acquire_all(const std::vector<int> &leases, Usec ttl, Usec wait);
    // Waits by polling, and then gives up its place. One lease uses lease_poll.
    Outcome poll(const std::vector<int> &leases, Usec ttl, Usec wait);
    Outcome renew(int lease, Usec ttl, bool by_token);
    Outcome renew_all(const std::vector<int> &leases, Usec ttl);
    Outcome release(int lease, bool by_token);
    Outcome release_and_keep(int lease, Usec keep);
    Outcome release_all();
    struct Entry {
        int lease;
        Usec duration; // the TTL of a try; for a release, `keep` or -1
    };
    // Runs the releases and then the tries in one statement. Returns `ok` if the last try
    // succeeded.
    Outcome batch(const std::vector<Entry> &releases, const std::vector<Entry> &tries);
    // Returns `ok` if the lease has a blocking waiter. A place can lapse at any clock jump.
    Outcome read_queue(int lease);
    // Hands the lease to a new contender, and continues as that contender. `ttl` must be the
    // lease's most recent TTL.
    Outcome hand_over(int lease, Usec ttl);
    // Stores the token as the note, for check_note().
    Outcome set_note(int lease);
    // Reports a published note that belongs to another tenure. Returns false if the query fails.
    bool check_note(int lease);
    Outcome read_token(int lease);
    Outcome watch(int lease, Usec wait);
    Outcome attach(int lease);
    bool detach(int lease);
    Outcome fence(int lease);

    // A read-modify-write of the lease's register, which counts its writes. The read returns the
    // count, or -1 on an error. The write increments it, and logs the count that was read.
    std::int64_t read_register(int lease);
    Outcome write(int lease, std::int64_t writes_seen);

    // Transactions use a random isolation level. False means that the statement failed, and the
    // transaction with it.
    bool begin();
    bool savepoint();
    bool rollback_to_savepoint();
    bool commit();
    bool prepare();
    void end_prepared(bool commit);
    void rollback();

    // Reports any lock or XID that a denied try has left in the current transaction.
    void check_for_leaks();
    // Acquires and releases a lease that no other contender uses.
    void probe_uncontended_lease();

    bool execute(const std::string &sql, const Parameters &parameters = {});
    Token token(int lease) const { return tokens_.at(lease); }
    bool in_transaction() const { return transaction_.id != 0; }
    bool lost() const { return lost_; }

private:
    Operation invoke(Kind kind, int lease, Usec duration = -1, Token token = 0);
    // Expects the token as the only column. No row means `denied`, and NULL means `if_null`.
    Outcome complete(Operation &operation, const Response &response,
                     Outcome if_null = Outcome::denied);
    Outcome complete(Operation &operation, Outcome outcome);
    Outcome call(Operation operation, const std::string &sql, const Parameters &parameters,
                 Outcome if_null = Outcome::denied);
    Response query(const std::string &sql, const Parameters &parameters);
    // `sql` must return an array of tokens, or NULL if it acquired no lease.
    Outcome call_all_or_none(Kind kind, const std::vector<int> &leases, Usec ttl,
                             const std::string &sql, const Parameters &parameters);
    // Completes the operations of one statement from its (name, token) rows.
    Outcome complete_many(std::vector<Operation> &operations, const Response &response,
                          Outcome if_missing);
    Response invoke_transaction_end(const std::string &sql);
    void retry_rollback();
    void complete_transaction(Outcome outcome);
    const std::string &random_isolation_level() const;
    std::string gid() const;
    void report_leak(Event::Type type, const std::optional<std::string> &what) const;
    void report_if_unexpected(const Response &response, const std::string &sql) const;

    const Config &config_;
    const EventWriter &events_;
    SharedState &shared_;
    Random &rng_;
    std::unique_ptr<Session> session_;
    bool via_proxy_ = false;
    bool lost_ = false;
    int contender_ = 0;
    std::int64_t last_id_ = 0;
    Transaction transaction_{}; // its id is 0 outside a transaction
    std::int64_t last_transaction_ = 0;
    std::vector<Token> tokens_; // the last token received for each lease
    std::vector<Operation> since_savepoint_;
    bool has_savepoint_ = false;
};

} // namespace chaos

#endif

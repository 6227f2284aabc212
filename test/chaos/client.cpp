#include "client.hpp"

#include "text.hpp"

#include <cstdlib>
#include <utility>

namespace chaos {

namespace {

// Escapes spaces for a quoted value of libpq's `options`, which is split at spaces.
std::string escaped(const std::string &option) {
    std::string escaped;
    for (const char c : option)
        escaped += c == ' ' ? "\\\\ " : std::string(1, c);
    return escaped;
}

} // namespace

std::string name_of_lease(int lease) {
    return text("lease-", lease);
}

std::string owner_of(int contender) {
    return text("contender-", contender);
}

std::string interval(Usec duration) {
    return text(duration, " us");
}

bool is_expected(const std::string &sqlstate) {
    static const std::set<std::string> states = {
        "40001", "40P01", "55P03", "57014", // retryable
        "57P01", "57P02", "57P03", "25P03", // the server ended the session
        "53400",                            // no keeper can be started
        "42704", "55000",                   // another process ended the prepared transaction
        "LEASE"};
    return states.count(sqlstate) != 0 || sqlstate.substr(0, 2) == "08";
}

Client::Client(const Config &config, const EventWriter &events, SharedState &shared, Random &rng)
    : config_(config), events_(events), shared_(shared), rng_(rng) {
    new_contender();
    connect();
}

void Client::new_contender() {
    contender_ = ++shared_.last_contender;
    tokens_.assign(config_.leases, 0);
}

const std::string &Client::random_isolation_level() const {
    static const std::vector<std::string> levels = {"READ COMMITTED", "REPEATABLE READ",
                                                    "SERIALIZABLE"};
    return rng_.one_of(levels);
}

void Client::connect() {
    if (lost_ && rng_.one_in(2))
        new_contender();
    session_.reset();
    via_proxy_ =
        shared_.phase == Phase::chaos && config_.nemeses.count("proxy") != 0 && rng_.one_in(2);
    session_ = std::make_unique<Session>(connect_with_retry(
        text("application_name=client options='-c lock_timeout=2s -c statement_timeout=5s "
             "-c deadlock_timeout=100ms -c idle_in_transaction_session_timeout=",
             config_.nemeses.count("freeze holder") != 0 ? "0" : "3s",
             " -c default_transaction_isolation=", escaped(random_isolation_level()),
             " -c synchronous_commit=", rng_.one_in(2) ? "on" : "off",
             " -c lease.recovery_grace=", config_.recovery_grace, "us'",
             via_proxy_ ? text(" host=", std::getenv("PGHOST"), "/proxy") : "")));
    lost_ = false;
    transaction_ = {};
    has_savepoint_ = false;
}

void Client::report_if_unexpected(const Response &response, const std::string &sql) const {
    const bool hangs = response.message == Session::timeout_message && !via_proxy_;
    if (hangs || !is_expected(response.sqlstate))
        events_.emit(Event::Type::unexpected_error,
                     text(response.sqlstate, " ", response.message, " after ", sql));
}

Response Client::query(const std::string &sql, const Parameters &parameters) {
    Response response = session_->query(sql, parameters);
    if (!response.ok())
        report_if_unexpected(response, sql);
    lost_ = lost_ || response.lost;
    return response;
}

bool Client::execute(const std::string &sql, const Parameters &parameters) {
    return query(sql, parameters).ok();
}

Operation Client::invoke(Kind kind, int lease, Usec duration, Token token) {
    Operation operation;
    operation.kind = kind;
    operation.contender = contender_;
    operation.lease = lease;
    operation.id = ++last_id_;
    operation.transaction = transaction_.id;
    operation.duration = duration;
    operation.token = token;
    operation.invoked = now();
    events_.emit(operation);
    return operation;
}

Outcome Client::complete(Operation &operation, Outcome outcome) {
    operation.outcome = outcome;
    operation.completed = now();
    events_.emit(operation);
    if (has_savepoint_)
        since_savepoint_.push_back(operation);
    return outcome;
}

Outcome Client::complete(Operation &operation, const Response &response, Outcome if_null) {
    if (response.lost)
        return Outcome::unknown;
    if (!response.ok())
        return complete(operation, response.sqlstate == "LEASE" && operation.kind == Kind::fence
                                       ? Outcome::denied
                                       : Outcome::failed);
    if (response.rows.empty())
        return complete(operation, Outcome::denied);
    const auto &value = response.rows[0].at(0);
    if (!value)
        return complete(operation, if_null);
    if (!value->empty())
        operation.token = std::stoll(*value);
    if (operation.kind != Kind::watch && operation.token != 0)
        tokens_[operation.lease] = operation.token;
    return complete(operation, Outcome::ok);
}

Outcome Client::call(Operation operation, const std::string &sql, const Parameters &parameters,
                     Outcome if_null) {
    return complete(operation, query(sql, parameters), if_null);
}

// The result is NULL if the lease was acquired, but expired before lease_token ran.
Outcome Client::try_lease(int lease, Usec ttl) {
    return call(invoke(Kind::try_acquire, lease, ttl),
                "SELECT lease_token($1, $2) WHERE lease_try($1, $2, $3::interval)",
                {name_of_lease(lease), owner_of(contender_), interval(ttl)}, Outcome::unknown);
}

Outcome Client::acquire(int lease, Usec ttl, Usec wait) {
    return call(invoke(Kind::acquire, lease, ttl),
                "CALL lease_acquire($1, $2, $3::interval, $4::interval, NULL)",
                {name_of_lease(lease), owner_of(contender_), interval(ttl), interval(wait)});
}

Outcome Client::renew(int lease, Usec ttl, bool by_token) {
    const std::string name = name_of_lease(lease);
    const std::string owner = owner_of(contender_);
    if (by_token && token(lease) != 0)
        return call(invoke(Kind::renew, lease, ttl, token(lease)),
                    "SELECT $4::bigint WHERE lease_renew($1, $2, $3::interval, $4::bigint)",
                    {name, owner, interval(ttl), text(token(lease))});
    return call(invoke(Kind::renew, lease, ttl),
                "SELECT lease_token($1, $2) WHERE lease_renew($1, $2, $3::interval)",
                {name, owner, interval(ttl)}, Outcome::unknown);
}

Outcome Client::release(int lease, bool by_token) {
    const std::string name = name_of_lease(lease);
    const std::string owner = owner_of(contender_);
    if (by_token && token(lease) != 0)
        return call(invoke(Kind::release, lease, -1, token(lease)),
                    "SELECT '' WHERE lease_release($1, $2, token => $3::bigint)",
                    {name, owner, text(token(lease))});
    return call(invoke(Kind::release, lease), "SELECT '' WHERE lease_release($1, $2)",
                {name, owner});
}

Outcome Client::release_and_keep(int lease, Usec keep) {
    return call(invoke(Kind::release, lease, keep, token(lease)),
                "SELECT '' WHERE lease_release($1, $2, $3::interval, $4::bigint)",
                {name_of_lease(lease), owner_of(contender_), interval(keep), text(token(lease))});
}

Outcome Client::hand_over(int lease, Usec ttl) {
    const std::string owner = owner_of(contender_);
    Operation release = invoke(Kind::release, lease, -1, token(lease));
    const int predecessor = std::exchange(contender_, ++shared_.last_contender);
    Operation grant = invoke(Kind::try_acquire, lease, ttl);
    const Response response =
        query("SELECT lease_token($1, $3) WHERE lease_hand_over($1, $2, $3, $4::bigint)",
              {name_of_lease(lease), owner, owner_of(contender_), text(release.token)});
    if (response.ok() && !response.rows.empty()) {
        complete(release, Outcome::ok);
        tokens_.assign(config_.leases, 0);
        return complete(grant, response, Outcome::unknown);
    }
    contender_ = predecessor;
    if (response.lost)
        return Outcome::unknown;
    complete(grant, Outcome::failed);
    return complete(release, response.ok() ? Outcome::denied : Outcome::failed);
}

Outcome Client::set_note(int lease) {
    return call(invoke(Kind::read_token, lease, -1, token(lease)),
                "SELECT $3::bigint WHERE lease_set_note($1, $2, $3::bigint::text, $3::bigint)",
                {name_of_lease(lease), owner_of(contender_), text(token(lease))});
}

bool Client::check_note(int lease) {
    const Response response = query(
        "SELECT note FROM leases WHERE name = $1 AND note <> token::text", {name_of_lease(lease)});
    if (response.ok() && !response.rows.empty())
        events_.emit(
            Event::Type::unexpected_error,
            text("note ", response.value(), " belongs to an earlier tenure of lease ", lease));
    return response.ok();
}

Outcome Client::read_token(int lease) {
    return call(invoke(Kind::read_token, lease), "SELECT lease_token($1, $2)",
                {name_of_lease(lease), owner_of(contender_)});
}

Outcome Client::read_queue(int lease) {
    return call(invoke(Kind::read_queue, lease),
                "SELECT (SELECT '' FROM lease_waiters WHERE name = $1 AND kind = 'acquire'"
                " AND pid IS NOT NULL LIMIT 1)",
                {name_of_lease(lease)}, Outcome::failed);
}

Outcome Client::watch(int lease, Usec wait) {
    return call(invoke(Kind::watch, lease), "CALL lease_watch($1, $2::bigint, $3::interval, NULL)",
                {name_of_lease(lease), text(token(lease)), interval(wait)});
}

Outcome Client::attach(int lease) {
    return call(invoke(Kind::attach, lease),
                "SELECT lease_token($1, $2) WHERE lease_attach($1, $2)",
                {name_of_lease(lease), owner_of(contender_)}, Outcome::unknown);
}

// This is not recorded, because the checker assumes that an attached lease may stay attached.
bool Client::detach(int lease) {
    return execute("SELECT lease_detach($1, $2)", {name_of_lease(lease), owner_of(contender_)});
}

Outcome Client::fence(int lease) {
    return call(invoke(Kind::fence, lease, -1, token(lease)), "SELECT lease_fence($1, $2::bigint)",
                {name_of_lease(lease), text(token(lease))});
}

// Only a purge can conflict with these tries, and lease_try waits up to a second for a purge. A
// faster denial is therefore reported.
void Client::probe_uncontended_lease() {
    const std::string name = text("own-", contender_, "-", ++last_id_);
    const std::string owner = owner_of(contender_);
    const Usec began = now();
    for (int tries = 0; tries < 5; tries++) {
        const Usec invoked = now();
        const Response response = query("SELECT lease_try($1, $2, '1 s')", {name, owner});
        if (!response.ok())
            return;
        const Usec completed = now();
        if (response.value() != "t" && completed - invoked < second)
            events_.emit(Event::uncontended_denial({began, completed}));
        if (!execute("SELECT lease_release($1, $2)", {name, owner}))
            return;
    }
}

std::int64_t Client::read_register(int lease) {
    const Response response = query(text("SELECT writes FROM register_", lease), {});
    return response.ok() ? std::stoll(response.value()) : -1;
}

Outcome Client::write(int lease, std::int64_t writes_seen) {
    Operation operation = invoke(Kind::write, lease, -1, token(lease));
    return call(operation,
                text("WITH r AS (UPDATE register_", lease,
                     " SET writes = writes + 1 RETURNING writes) "
                     "INSERT INTO writes_",
                     lease, " SELECT writes, $1, $2, $3, $4 FROM r RETURNING ''"),
                {text(token(lease)), text(contender_), text(operation.id), text(writes_seen)});
}

} // namespace chaos

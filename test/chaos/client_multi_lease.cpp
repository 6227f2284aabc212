// The client's calls on several leases. Each is recorded as one operation per lease.
#include "client.hpp"

#include "text.hpp"

namespace chaos {

namespace {

std::string names_of(const std::vector<int> &leases) {
    std::vector<std::string> names;
    for (const int lease : leases)
        names.push_back(name_of_lease(lease));
    return array_of(names);
}

// Appends the arrays of names, owners and durations.
void add_arrays(Parameters &parameters, const std::vector<Client::Entry> &entries, int contender) {
    std::vector<int> leases;
    std::vector<std::string> durations;
    for (const Client::Entry &entry : entries) {
        leases.push_back(entry.lease);
        durations.push_back(entry.duration < 0 ? "NULL" : interval(entry.duration));
    }
    const std::vector<std::string> owners(entries.size(), owner_of(contender));
    parameters.insert(parameters.end(), {names_of(leases), array_of(owners), array_of(durations)});
}

// Parses an array such as "{1,2}".
std::vector<Token> parse_tokens(const std::string &array) {
    std::vector<Token> tokens;
    std::istringstream in(array.substr(1));
    for (Token token = 0; in >> token; in.ignore())
        tokens.push_back(token);
    return tokens;
}

} // namespace

Outcome Client::try_any(const std::vector<int> &leases, Usec ttl) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(invoke(Kind::try_acquire, lease, ttl));
    const Response response = query(
        "WITH one AS MATERIALIZED (SELECT lease_try_any($1::text[], $2, $3::interval) AS name) "
        "SELECT name, lease_token(name, $2) FROM one WHERE name IS NOT NULL",
        {names_of(leases), owner_of(contender_), interval(ttl)});
    return complete_many(operations, response, Outcome::failed);
}

Outcome Client::renew_all(const std::vector<int> &leases, Usec ttl) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(invoke(Kind::renew, lease, ttl));
    const Response response =
        query("SELECT name, lease_token(name, $2) "
              "FROM unnest(lease_renew_all($1::text[], $2, $3::interval)) AS name",
              {names_of(leases), owner_of(contender_), interval(ttl)});
    return complete_many(operations, response, Outcome::denied);
}

// If the call reports that it acquired nothing, reads each token to expose a partial acquisition.
Outcome Client::call_all_or_none(Kind kind, const std::vector<int> &leases, Usec ttl,
                                 const std::string &sql, const Parameters &parameters) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(invoke(kind, lease, ttl));
    const Response response = query(sql, parameters);
    if (response.lost)
        return Outcome::unknown;
    const bool held = response.ok() && response.rows.at(0).at(0);
    const std::vector<Token> tokens = held ? parse_tokens(response.value()) : std::vector<Token>();
    for (std::size_t i = 0; i < operations.size(); i++) {
        if (held)
            operations[i].token = tokens_[operations[i].lease] = tokens.at(i);
        complete(operations[i], held ? Outcome::ok : Outcome::failed);
    }
    if (held || !response.ok())
        return held ? Outcome::ok : Outcome::failed;
    if (config_.recovery_grace > 0) // a read could see a tenure whose release was lost in a crash
        return Outcome::denied;
    for (const int lease : leases)
        if (const Outcome seen = read_token(lease); seen != Outcome::ok && seen != Outcome::denied)
            return seen;
    return Outcome::denied;
}

Outcome Client::try_all(const std::vector<int> &leases, Usec ttl) {
    return call_all_or_none(Kind::try_acquire, leases, ttl,
                            "SELECT lease_try_all($1::text[], $2, $3::interval)",
                            {names_of(leases), owner_of(contender_), interval(ttl)});
}

Outcome Client::acquire_all(const std::vector<int> &leases, Usec ttl, Usec wait) {
    return call_all_or_none(
        Kind::acquire, leases, ttl,
        "CALL lease_acquire_all($1::text[], $2, $3::interval, $4::interval, NULL)",
        {names_of(leases), owner_of(contender_), interval(ttl), interval(wait)});
}

// A refusal of lease_poll says nothing about the owner's own tenure, whose row may be locked.
Outcome Client::poll(const std::vector<int> &leases, Usec ttl, Usec wait) {
    const std::string owner = owner_of(contender_);
    for (const Usec until = now() + wait;; sleep_for(2 * millisecond)) {
        Outcome outcome = Outcome::denied;
        if (leases.size() > 1) {
            outcome =
                call_all_or_none(Kind::acquire, leases, ttl,
                                 "SELECT tokens FROM lease_poll_all($1::text[], $2, $3::interval)",
                                 {names_of(leases), owner, interval(ttl)});
        } else {
            Operation operation = invoke(Kind::try_acquire, leases[0], ttl);
            const Response response = query("SELECT token FROM lease_poll($1, $2, $3::interval)",
                                            {name_of_lease(leases[0]), owner, interval(ttl)});
            outcome = complete(operation, response, Outcome::failed);
            outcome = outcome == Outcome::failed && response.ok() ? Outcome::denied : outcome;
        }
        if (outcome != Outcome::denied)
            return outcome;
        if (now() >= until)
            break;
    }
    return execute("SELECT lease_release(name, $2, token => -1) FROM unnest($1::text[]) AS name",
                   {names_of(leases), owner})
               ? Outcome::denied
               : Outcome::failed;
}

Outcome Client::release_all() {
    std::vector<Operation> operations;
    for (int lease = 0; lease < config_.leases; lease++)
        operations.push_back(invoke(Kind::release, lease));
    const Response response =
        query("SELECT name, '' FROM unnest(lease_release_all($1)) AS name", {owner_of(contender_)});
    return complete_many(operations, response, Outcome::denied);
}

// The statement returns a row for each entry, with its result and the token of its tenure.
Outcome Client::batch(const std::vector<Entry> &releases, const std::vector<Entry> &tries) {
    std::vector<Operation> operations;
    for (const Entry &entry : releases)
        operations.push_back(invoke(Kind::release, entry.lease, entry.duration));
    for (const Entry &entry : tries)
        operations.push_back(invoke(Kind::try_acquire, entry.lease, entry.duration));
    Parameters parameters;
    add_arrays(parameters, releases, contender_);
    add_arrays(parameters, tries, contender_);
    const Response response = query(
        "WITH batch AS MATERIALIZED (SELECT "
        "ARRAY(SELECT lease_token(n, o) FROM unnest($1::text[], $2::text[]) AS t (n, o)) AS held, "
        "lease_release_each($1, $2, $3) AS released, lease_try_each($4, $5, $6) AS granted) "
        "SELECT t.* FROM batch, unnest(released || granted, held || granted) AS t",
        parameters);
    if (response.lost)
        return Outcome::unknown;
    Outcome last = Outcome::failed;
    for (std::size_t i = 0; i < operations.size(); i++) {
        if (!response.ok() || !response.rows.at(i).at(0)) { // NULL means no effect
            last = complete(operations[i], Outcome::failed);
            continue;
        }
        Response single = response;
        single.rows.clear();
        if (response.rows[i][0] != "0")
            single.rows.push_back({response.rows[i].at(1)});
        last = complete(operations[i], single, Outcome::unknown);
    }
    return !response.ok() || last == Outcome::ok ? last : Outcome::denied;
}

Outcome Client::complete_many(std::vector<Operation> &operations, const Response &response,
                              Outcome if_missing) {
    if (response.lost)
        return Outcome::unknown;
    for (Operation &operation : operations) {
        Response single = response;
        single.rows.clear();
        for (const auto &row : response.rows)
            if (row[0] == name_of_lease(operation.lease))
                single.rows.push_back({row[1]});
        if (response.ok() && single.rows.empty())
            complete(operation, if_missing);
        else
            complete(operation, single, Outcome::unknown);
    }
    return response.ok() ? Outcome::ok : Outcome::failed;
}

} // namespace chaos

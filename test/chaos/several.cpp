// Calls of a contender for several leases.
#include "caller.hpp"

#include "text.hpp"

namespace chaos {

namespace {

std::string names_of(const std::vector<int> &leases) {
    std::vector<std::string> names;
    for (const int lease : leases)
        names.push_back(name_of_lease(lease));
    return array_of(names);
}

// Adds the arrays of names, owners and times.
void add_arrays(Parameters &parameters, const std::vector<Caller::Entry> &entries, int contender) {
    std::vector<int> leases;
    std::vector<std::string> lengths;
    for (const Caller::Entry &entry : entries) {
        leases.push_back(entry.lease);
        lengths.push_back(entry.length < 0 ? "NULL" : interval(entry.length));
    }
    const std::vector<std::string> owners(entries.size(), owner_of(contender));
    parameters.insert(parameters.end(), {names_of(leases), array_of(owners), array_of(lengths)});
}

// Of "{1,2}".
std::vector<Token> tokens_in(const std::string &array) {
    std::vector<Token> tokens;
    std::istringstream in(array.substr(1));
    for (Token token = 0; in >> token; in.ignore())
        tokens.push_back(token);
    return tokens;
}

} // namespace

Outcome Caller::try_any(const std::vector<int> &leases, Usec ttl) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(start(Kind::tried, lease, ttl));
    const Answer answer =
        ask("WITH one AS MATERIALIZED (SELECT lease_try_any($1::text[], $2, $3::interval) AS name) "
            "SELECT name, lease_token(name, $2) FROM one WHERE name IS NOT NULL",
            {names_of(leases), owner_of(contender_), interval(ttl)});
    return finish_many(operations, answer, Outcome::failed);
}

Outcome Caller::renew_all(const std::vector<int> &leases, Usec ttl) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(start(Kind::renewed, lease, ttl));
    const Answer answer = ask("SELECT name, lease_token(name, $2) "
                              "FROM unnest(lease_renew_all($1::text[], $2, $3::interval)) AS name",
                              {names_of(leases), owner_of(contender_), interval(ttl)});
    return finish_many(operations, answer, Outcome::no);
}

// If it is told of none, it looks whether it holds one all the same.
Outcome Caller::take_all(Kind kind, const std::vector<int> &leases, Usec ttl,
                         const std::string &sql, const Parameters &parameters) {
    std::vector<Operation> operations;
    for (const int lease : leases)
        operations.push_back(start(kind, lease, ttl));
    const Answer answer = ask(sql, parameters);
    if (answer.lost)
        return Outcome::unknown;
    const bool held = answer.ok() && answer.rows.at(0).at(0);
    const std::vector<Token> tokens = held ? tokens_in(answer.value()) : std::vector<Token>();
    for (std::size_t i = 0; i < operations.size(); i++) {
        if (held)
            operations[i].token = tokens_[operations[i].lease] = tokens.at(i);
        finish(operations[i], held ? Outcome::yes : Outcome::failed);
    }
    if (held || !answer.ok())
        return held ? Outcome::yes : Outcome::failed;
    if (plan_.grace > 0) // it could see a tenure whose release a crash has undone
        return Outcome::no;
    for (const int lease : leases)
        if (const Outcome seen = look(lease); seen != Outcome::yes && seen != Outcome::no)
            return seen;
    return Outcome::no;
}

Outcome Caller::try_all(const std::vector<int> &leases, Usec ttl) {
    return take_all(Kind::tried, leases, ttl, "SELECT lease_try_all($1::text[], $2, $3::interval)",
                    {names_of(leases), owner_of(contender_), interval(ttl)});
}

Outcome Caller::acquire_all(const std::vector<int> &leases, Usec ttl, Usec wait) {
    return take_all(Kind::acquired, leases, ttl,
                    "CALL lease_acquire_all($1::text[], $2, $3::interval, $4::interval, NULL)",
                    {names_of(leases), owner_of(contender_), interval(ttl), interval(wait)});
}

Outcome Caller::release_all() {
    std::vector<Operation> operations;
    for (int lease = 0; lease < plan_.leases; lease++)
        operations.push_back(start(Kind::released, lease));
    const Answer answer =
        ask("SELECT name, '' FROM unnest(lease_release_all($1)) AS name", {owner_of(contender_)});
    return finish_many(operations, answer, Outcome::no);
}

// The statement returns a row for each entry: the answer, and the token of its tenure.
Outcome Caller::batch(const std::vector<Entry> &releases, const std::vector<Entry> &tries) {
    std::vector<Operation> operations;
    for (const Entry &entry : releases)
        operations.push_back(start(Kind::released, entry.lease, entry.length));
    for (const Entry &entry : tries)
        operations.push_back(start(Kind::tried, entry.lease, entry.length));
    Parameters parameters;
    add_arrays(parameters, releases, contender_);
    add_arrays(parameters, tries, contender_);
    const Answer answer = ask(
        "WITH batch AS MATERIALIZED (SELECT "
        "ARRAY(SELECT lease_token(n, o) FROM unnest($1::text[], $2::text[]) AS t (n, o)) AS held, "
        "lease_release_each($1, $2, $3) AS released, lease_try_each($4, $5, $6) AS granted) "
        "SELECT t.* FROM batch, unnest(released || granted, held || granted) AS t",
        parameters);
    if (answer.lost)
        return Outcome::unknown;
    Outcome last = Outcome::failed;
    for (std::size_t i = 0; i < operations.size(); i++) {
        if (!answer.ok() || !answer.rows.at(i).at(0)) { // NULL: nothing has changed
            last = finish(operations[i], Outcome::failed);
            continue;
        }
        Answer one = answer;
        one.rows.clear();
        if (answer.rows[i][0] != "0")
            one.rows.push_back({answer.rows[i].at(1)});
        last = finish(operations[i], one, Outcome::unknown);
    }
    return !answer.ok() || last == Outcome::yes ? last : Outcome::no;
}

Outcome Caller::finish_many(std::vector<Operation> &operations, const Answer &answer,
                            Outcome unnamed) {
    if (answer.lost)
        return Outcome::unknown;
    for (Operation &operation : operations) {
        Answer one = answer;
        one.rows.clear();
        for (const auto &row : answer.rows)
            if (row[0] == name_of_lease(operation.lease))
                one.rows.push_back({row[1]});
        if (answer.ok() && one.rows.empty())
            finish(operation, unnamed);
        else
            finish(operation, one, Outcome::unknown);
    }
    return answer.ok() ? Outcome::yes : Outcome::failed;
}

} // namespace chaos

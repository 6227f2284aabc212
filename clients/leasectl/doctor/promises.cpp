#include "leasectl/doctor/promises.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"

#include <algorithm>
#include <cstdlib>
#include <numeric>

namespace leasectl {

const std::vector<Promise> promises = {
    {"one-holder", "at most one owner holds a lease", &Trial::one_holder},
    {"tokens", "each new holder gets a larger token", &Trial::tokens},
    {"failed-try", "a failed lease_try does not wait for other transactions", &Trial::failed_try},
    {"expiry", "an expired lease is available, and its old holder cannot renew it", &Trial::expiry},
    {"fence", "no other owner gets a fenced lease before the transaction ends", &Trial::fence},
    {"release", "a release or break waits for fenced transactions", &Trial::release},
    {"rollback", "a rollback undoes an acquisition", &Trial::rollback},
    {"all-or-none", "several leases are acquired together or not at all", &Trial::all_or_none,
     "lease_try_all"}};

namespace {

// Long enough for slow servers. Before a lease has to expire, a renewal shortens its time to live.
constexpr Usec ttl = minute;
constexpr Usec short_ttl = 100 * millisecond;

// A contention test lasts this long, and for at least min_rounds rounds.
constexpr Usec contention = 2 * second;
constexpr int min_rounds = 20;

// A call counts as blocked if it has not returned after this time.
constexpr Usec blocked_after = 300 * millisecond;

void expect(bool holds, const std::string &otherwise) {
    if (!holds)
        throw Violation(otherwise);
}

} // namespace

std::vector<std::string> Trial::leases() const {
    return {lease_, lease_ + " a", lease_ + " b", lease_ + " c"};
}

void Trial::start_try(std::size_t member) {
    group_.send(member, sql::trial_try, {lease_, owner(member), interval_literal(ttl)});
}

bool Trial::acquired(std::size_t member) {
    return first_value(group_.response(member)) == "t";
}

bool Trial::acquires(std::size_t member) {
    start_try(member);
    return acquired(member);
}

// Acquires the free lease, and returns its token.
std::string Trial::acquire(std::size_t member) {
    start_try(member);
    expect(acquired(member), "nobody held the lease, but lease_try failed");
    const Value token = group_.exec(member, sql::trial_token, {lease_, owner(member)});
    expect(token.has_value(), "the holder has no token");
    return *token;
}

bool Trial::renews(std::size_t member) {
    return group_.exec(member, sql::trial_renew, {lease_, owner(member), interval_literal(ttl)}) ==
           "t";
}

// Lets the lease expire. The renewal goes over another session, because that of the holder may be
// in a transaction.
void Trial::let_expire(std::size_t member) {
    expect(group_.exec(group_.size() - 1, sql::trial_renew,
                       {lease_, owner(member), interval_literal(short_ttl)}) == "t",
           "the holder could not renew the lease");
    group_.pause(short_ttl + 50 * millisecond);
}

void Trial::release_by(std::size_t member) {
    expect(group_.exec(member, sql::trial_release, {lease_, owner(member)}) == "t",
           "the holder could not release the lease");
}

// Lets these owners try at the same time, and returns those who got the lease. With `is_open`, the
// first one commits only after its attempt has returned.
std::vector<std::size_t> Trial::find_holders(const std::vector<std::size_t> &members,
                                             bool is_open) {
    const std::size_t first = members.front();
    if (is_open)
        group_.exec(first, "BEGIN");
    for (const std::size_t each : members)
        start_try(each);
    bool first_acquired = acquired(first);
    if (is_open) {
        group_.send(first, "COMMIT");
        first_acquired = group_.response(first).ok && first_acquired;
    }
    std::vector<std::size_t> holders;
    for (const std::size_t each : members)
        if (each == first ? first_acquired : acquired(each))
            holders.push_back(each);
    return holders;
}

void Trial::one_holder() {
    const Usec end = boot_now() + contention;
    int grants = 0;
    for (int round = 1; round <= min_rounds || boot_now() < end; round++) {
        std::vector<std::size_t> members(group_.size());
        std::iota(members.begin(), members.end(), 0);
        std::shuffle(members.begin(), members.end(), random_);
        members.resize(2 + random_() % (members.size() - 1));
        const std::vector<std::size_t> holders = find_holders(members, random_() % 2 == 0);
        expect(holders.size() <= 1, std::to_string(holders.size()) +
                                        " owners held the lease at the same time in round " +
                                        std::to_string(round));
        for (const std::size_t each : holders)
            release_by(each);
        grants += static_cast<int>(holders.size());
    }
    expect(grants > 0, "no owner got the free lease");
}

void Trial::tokens() {
    long long last = 0;
    for (std::size_t member = 0; member < group_.size(); member++) {
        const long long token = std::strtoll(acquire(member).c_str(), nullptr, 10);
        expect(token > last,
               "token " + std::to_string(token) + " came after token " + std::to_string(last));
        last = token;
        release_by(member);
    }
}

void Trial::failed_try() {
    group_.exec(0, "BEGIN");
    acquire(0);
    for (std::size_t i = 1; i < group_.size(); i++)
        start_try(i);
    for (std::size_t i = 1; i < group_.size(); i++)
        expect(!acquired(i), "another owner got the lease despite an uncommitted acquisition");
    group_.exec(0, "COMMIT");
}

void Trial::expiry() {
    acquire(0);
    let_expire(0);
    expect(!renews(0), "the old holder renewed the expired lease");
    expect(acquires(1), "no other owner got the expired lease");
    expect(!renews(0), "the old holder renewed the new holder's lease");
}

void Trial::fence() {
    const std::string token = acquire(0);
    group_.exec(0, "BEGIN");
    group_.exec(0, sql::trial_fence, {lease_, token});
    let_expire(0);
    for (std::size_t i = 1; i < group_.size(); i++)
        expect(!acquires(i), "another owner got the expired lease while the transaction was open");
    group_.exec(0, "COMMIT");
    expect(acquires(1), "no other owner got the expired lease after the transaction");
    group_.send(0, sql::trial_fence, {lease_, token});
    expect(group_.response(0).sqlstate == "LEASE",
           "the token of the old holder still passes a fence");
}

void Trial::release() {
    wait_for_fence("lease_release", sql::trial_release, {lease_, owner(0)});
    wait_for_fence("lease_break", sql::trial_break, {lease_});
}

void Trial::wait_for_fence(const std::string &function, const char *statement,
                           const std::vector<Value> &parameters) {
    const std::string token = acquire(0);
    group_.exec(1, "BEGIN");
    group_.exec(1, sql::trial_fence, {lease_, token});
    group_.send(2, statement, parameters);
    const bool waits = !group_.responds_within(2, blocked_after);
    group_.exec(1, "COMMIT");
    const Response response = group_.response(2);
    if (response.sqlstate == insufficient_privilege) // usual for lease_break
        return;
    expect(first_value(response) == "t", function + " did not release the lease");
    expect(waits, function + " released the lease while a fenced transaction was open");
}

void Trial::rollback() {
    group_.exec(0, "BEGIN");
    acquire(0);
    group_.exec(0, "ROLLBACK");
    expect(!renews(0), "the owner still held the lease after the rollback");
    expect(acquires(1), "no other owner got the lease after the rollback");
}

void Trial::all_or_none() {
    const Usec end = boot_now() + contention / 2;
    bool was_granted = false;
    for (int round = 1; round <= min_rounds || boot_now() < end; round++)
        was_granted = compete_for_several() || was_granted;
    expect(was_granted, "lease_try_all failed for every owner, although the leases were free");
}

// Each owner tries to acquire some of the leases, in any order, at the same time. Returns true if
// an owner got them.
bool Trial::compete_for_several() {
    std::vector<std::vector<Value>> wanted;
    for (std::size_t i = 0; i < group_.size(); i++) {
        std::vector<std::string> names = leases();
        std::shuffle(names.begin(), names.end(), random_);
        names.resize(2 + random_() % (names.size() - 1));
        wanted.push_back({array_literal(names), owner(i)});
    }
    const std::vector<Response> tries = group_.exec_all(sql::trial_try_all, wanted);
    const std::vector<Response> held = group_.exec_all(sql::trial_count_held, wanted);
    bool was_granted = false;
    for (std::size_t i = 0; i < group_.size(); i++) {
        const std::string granted = first_value(tries[i]).value_or("0");
        const std::string found = first_value(held[i]).value_or("0");
        expect(found == granted,
               "an owner does not hold exactly the leases that lease_try_all reported");
        was_granted = was_granted || granted != "0";
    }
    group_.exec_all(sql::trial_release_held, wanted);
    return was_granted;
}

} // namespace leasectl

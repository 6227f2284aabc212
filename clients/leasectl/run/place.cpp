#include "leasectl/run/place.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/retry.hpp"

namespace leasectl {

namespace {

constexpr const char *poll_query =
    "SELECT p.token, NULL, p.position"
    " FROM @.lease_poll($1, $2, $3::pg_catalog.interval, $4::pg_catalog.int8) AS p";
constexpr const char *poll_all_query =
    "SELECT p.tokens, NULL, p.position"
    " FROM @.lease_poll_all($1::pg_catalog.text[], $2, $3::pg_catalog.interval) AS p";
constexpr std::size_t position_column = 2;

constexpr const char *give_up_query =
    "SELECT @.lease_release(l.name, $2, NULL::pg_catalog.interval, $3::pg_catalog.int8)"
    " FROM pg_catalog.unnest($1::pg_catalog.text[]) AS l (name)";

} // namespace

// A poll also needs the privileges of lease_acquire, as does the first attempt, and of lease_try.
bool Place::is_needed() const {
    const char *function = tenure_.is_multi() ? "lease_poll_all" : "lease_poll";
    return session_.is_pooled() && session_.has(function) && !session_.is_denied(function) &&
           !session_.is_denied("lease_try");
}

Statement Place::poll() const {
    Statement poll = {tenure_.is_multi() ? poll_all_query : poll_query,
                      attempt_parameters(tenure_)};
    if (!tenure_.is_multi())
        poll.parameters.push_back(owner_is_shared_ ? Value(only_new_tenure) : Value());
    return poll;
}

Usec Place::keep(const Response &refusal) {
    const Usec position = is_polling() ? std::stoll(refusal.rows[0][position_column].value()) : 0;
    if (position != position_)
        moved_at_ = boot_now();
    position_ = position;
    is_waiting_ = true;
    return poll_interval(position, boot_now() - moved_at_);
}

void Place::give_up() {
    if (!is_waiting_)
        return;
    Statement release = {give_up_query,
                         {array_literal(tenure_.names), tenure_.owner, only_new_tenure}};
    release.is_quiet = true; // an older lease.so warns that the owner holds no lease
    const Usec until = boot_now() + give_up_timeout;
    retry(session_, release, until, until);
}

} // namespace leasectl

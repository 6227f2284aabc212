#include "leasectl/run/place.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/retry.hpp"
#include "leasectl/db/statements.hpp"

namespace leasectl {

namespace {

// This is the rule of prefers_polling in clients/statements.sql.
bool prefers_polling(const Session &session) {
    return !session.is_extension() && session.has("dist_lock_schedule");
}

} // namespace

// A poll also needs the privileges of lease_acquire, as does the first attempt, and of lease_try.
bool Place::is_needed() const {
    const char *function = tenure_.is_multi() ? "lease_poll_all" : "lease_poll";
    return (session_.is_pooled() || prefers_polling(session_)) && session_.has(function) &&
           !session_.is_denied(function) && !session_.is_denied("lease_try");
}

Statement Place::poll() const {
    Statement poll = {tenure_.is_multi() ? sql::poll_all : sql::poll_one,
                      attempt_parameters(tenure_)};
    if (!tenure_.is_multi())
        poll.parameters.push_back(owner_is_shared_ ? Value(only_new_tenure) : Value());
    return poll;
}

Usec Place::keep(const Response &refusal) {
    const Usec position = is_polling() ? std::stoll(refusal.rows[0]["position"].value()) : 0;
    if (position != position_)
        moved_at_ = boot_now();
    position_ = position;
    is_waiting_ = true;
    return poll_interval(position, boot_now() - moved_at_);
}

void Place::give_up() {
    if (!is_waiting_)
        return;
    Statement release = {sql::give_up_place,
                         {array_literal(tenure_.names), tenure_.owner, only_new_tenure}};
    release.is_quiet = true; // a lease.so before 1.11 warns that the owner holds no lease
    const Usec until = boot_now() + give_up_timeout;
    retry(session_, release, until, until);
}

} // namespace leasectl

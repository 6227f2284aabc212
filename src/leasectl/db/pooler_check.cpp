#include "leasectl/db/pooler_check.hpp"

#include <algorithm>

#include <unistd.h>

namespace leasectl {

namespace {

// The check finds a lost statement in less than a minute.
constexpr Usec pause = 35 * second;
constexpr Usec check_timeout = 10 * second; // for opening the session, and again for the answer

// Also returns true if the server cannot know. A standby does not list the sessions of its primary,
// and a server without track_activities lists no statements.
constexpr const char *query =
    "SELECT pg_catalog.pg_is_in_recovery()"
    " OR pg_catalog.current_setting('track_activities') OPERATOR(pg_catalog.=) 'off'"
    " OR EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE state OPERATOR(pg_catalog.=) "
    "'active'"
    " AND pg_catalog.strpos(query, $1) OPERATOR(pg_catalog.>) 0)";

} // namespace

PoolerCheck::PoolerCheck(ConnectionOptions &options) : session_(options, check_timeout) {}

std::string PoolerCheck::start() {
    const Usec now = boot_now();
    mark_ = "leasectl " + std::to_string(getpid()) + "." + std::to_string(now);
    check_at_ = now + pause;
    return "; -- " + mark_; // after the end of the statement, where pg_stat_statements ignores it
}

void PoolerCheck::stop() {
    session_.close();
    check_at_ = never;
}

bool PoolerCheck::has_lost() {
    const std::optional<Answer> answer = session_.advance();
    const Usec now = boot_now();
    if (answer) {
        session_.close();
        check_at_ = now + pause;
        return answer->unanswered_for > 0 || (answer->fine && !answer->is_true());
    }
    if (session_.state() == Session::State::closed && now >= check_at_)
        session_.open();
    if (session_.state() == Session::State::idle)
        session_.send({query, {mark_}}, now + check_timeout);
    return false;
}

Usec PoolerCheck::next() const {
    return session_.state() == Session::State::closed ? check_at_ : session_.due();
}

} // namespace leasectl

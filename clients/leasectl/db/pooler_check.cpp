#include "leasectl/db/pooler_check.hpp"

#include <unistd.h>

namespace leasectl {

namespace {

// Also returns true if the server cannot know. A standby does not list the sessions of its primary.
// Settings can also hide statements, or cut off the marker, which is within the first 255 bytes.
// The query notices that from its own entry. It first undoes SET ROLE, because only the role that
// has logged in sees its statements, and CASE guarantees that order.
constexpr const char *query = R"(
    SELECT CASE WHEN current_user OPERATOR(pg_catalog.=) session_user
                  OR pg_catalog.set_config('role', 'none', true) IS NOT NULL
           THEN pg_catalog.pg_is_in_recovery() OR EXISTS (
               SELECT FROM pg_catalog.pg_stat_activity
                WHERE CASE WHEN pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()
                           THEN pg_catalog.length(query) OPERATOR(pg_catalog.<) 255
                           ELSE state OPERATOR(pg_catalog.=) 'active'
                                AND pg_catalog.strpos(query, $1) OPERATOR(pg_catalog.>) 0 END) END)";

} // namespace

PoolerCheck::PoolerCheck(ConnectionOptions &options) : session_(options, response_timeout) {}

std::string PoolerCheck::start() {
    const Usec now = boot_now();
    marker_ = "leasectl " + std::to_string(getpid()) + "." + std::to_string(now);
    check_at_ = now + pooler_check_interval;
    return "; -- " + marker_; // after the end of the statement, where pg_stat_statements ignores it
}

void PoolerCheck::stop() {
    session_.close();
    check_at_ = never;
}

std::optional<std::string> PoolerCheck::advance() {
    const std::optional<Response> response = session_.advance();
    const Usec now = boot_now();
    if (response) {
        session_.close();
        check_at_ = now + pooler_check_interval;
        if (response->timed_out_after > 0)
            return "the proxy or the pooler does not respond, and may be paused or full";
        if (response->ok && !response->is_true())
            return "the proxy or the pooler has lost the connection to the server";
    }
    if (session_.state() == Session::State::closed && now >= check_at_)
        session_.open();
    if (session_.state() == Session::State::idle)
        session_.send({query, {marker_}}, now + response_timeout);
    return std::nullopt;
}

Usec PoolerCheck::next() const {
    return session_.state() == Session::State::closed ? check_at_ : session_.deadline();
}

} // namespace leasectl

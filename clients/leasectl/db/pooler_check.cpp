#include "leasectl/db/pooler_check.hpp"

#include "leasectl/db/statements.hpp"

#include <unistd.h>

namespace leasectl {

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
        session_.send({sql::may_be_running, {marker_}}, now + response_timeout);
    return std::nullopt;
}

Usec PoolerCheck::next() const {
    return session_.state() == Session::State::closed ? check_at_ : session_.deadline();
}

} // namespace leasectl

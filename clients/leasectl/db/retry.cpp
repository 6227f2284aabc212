#include "leasectl/db/retry.hpp"

#include "leasectl/os/exit_status.hpp"

#include <algorithm>
#include <utility>

namespace leasectl {

bool is_final(const Response &response) {
    return response.ok || is_final_error(response.sqlstate) || response.sqlstate == stale_token ||
           response.sqlstate == not_in_prerequisite_state;
}

namespace {

void retry_until(Session &session, Statement statement, Usec until, RetryResult &result) {
    Poller poller;
    Usec open_at = 0;
    bool in_flight = false;
    for (Usec now = boot_now(); now < until; now = boot_now()) {
        const std::optional<Response> response = session.advance();
        // The first response may belong to an earlier statement.
        if (response && (in_flight || response->disconnected)) {
            result.response = *response;
            if (is_final(*response))
                return;
            result.in_doubt |= std::exchange(in_flight, false) && response->disconnected;
            session.close();
        }
        if (session.state() == Session::State::closed && now >= open_at) {
            session.open();
            open_at = now + reconnect_interval;
        }
        if (session.state() == Session::State::idle) {
            in_flight = true;
            // The server would warn about the effect of the request whose response was lost.
            statement.is_quiet |= result.in_doubt;
            session.send(statement, until);
        }
        const Usec next = session.state() == Session::State::closed ? open_at : session.deadline();
        poller.wait({session.poll_fd()}, std::min(next, until));
    }
    result.in_doubt |= in_flight;
}

} // namespace

RetryResult retry(Session &session, const Statement &statement, Usec until, Usec expiry) {
    RetryResult result;
    result.response.error = "the server did not respond";
    retry_until(session, statement, until, result);
    if (session.awaits_response() && boot_now() < expiry) {
        session.close();
        retry_until(session, statement, std::min(boot_now() + repeat_timeout, expiry), result);
    }
    return result;
}

} // namespace leasectl

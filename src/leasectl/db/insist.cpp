#include "leasectl/db/insist.hpp"

#include "leasectl/os/exit_status.hpp"

#include <algorithm>
#include <utility>

namespace leasectl {

namespace {

constexpr Usec reconnect_pause = 500 * millisecond;

} // namespace

bool is_last(const Answer &answer) {
    return answer.fine || is_final_error(answer.sqlstate) || answer.sqlstate == stale_token ||
           answer.sqlstate == not_in_prerequisite_state;
}

Outcome insist(Session &session, const std::string &sql, const std::vector<Value> &parameters,
               Usec until) {
    Outcome outcome;
    outcome.answer.error = "the server does not answer";
    Poller poller;
    Usec open_at = 0;
    bool asked = false;
    for (Usec now = boot_now(); now < until; now = boot_now()) {
        const std::optional<Answer> answer = session.advance();
        // The first answer may be that to an earlier statement.
        if (answer && (asked || answer->disconnected)) {
            outcome.answer = *answer;
            if (is_last(*answer))
                break;
            outcome.may_be_done |= std::exchange(asked, false) && answer->disconnected;
            session.close();
        }
        if (session.state() == Session::State::closed && now >= open_at) {
            session.open();
            open_at = now + reconnect_pause;
        }
        if (session.state() == Session::State::idle) {
            asked = true;
            session.send({sql, parameters}, until);
        }
        const Usec next = session.state() == Session::State::closed ? open_at : session.due();
        poller.wait({session.wanted()}, std::min(next, until));
    }
    return outcome;
}

} // namespace leasectl

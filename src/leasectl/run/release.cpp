#include "leasectl/run/release.hpp"

#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr Usec reconnect_pause = 500 * millisecond;

// One release with its retries.
class Release {
public:
    Release(Session &session, const Tenure &tenure, std::optional<Usec> keep, Usec until)
        : session_(session), tenure_(tenure), keep_(keep), until_(until) {}

    std::optional<bool> run() {
        Poller poller;
        while (!is_hopeless_ && boot_now() < until_) {
            const std::optional<Answer> answer = session_.advance();
            if (answer && asked_ && answer->fine) {
                if (may_be_done_ && !answer->is_true())
                    return std::nullopt;
                return answer->is_true();
            }
            if (answer)
                heed(*answer);
            const Usec next = advance();
            poller.wait({session_.wanted()}, std::min(next, until_));
        }
        say("could not release " + tenure_.label() +
            ", so the tenure lasts until the end of the TTL: " + trouble_);
        return std::nullopt;
    }

private:
    // Handles a failure. Ignores the answer to a renewal that leasectl sent before the release.
    void heed(const Answer &answer) {
        may_be_done_ = may_be_done_ || (asked_ && answer.disconnected);
        asked_ = false;
        if (answer.fine)
            return;
        trouble_ = answer.error;
        is_hopeless_ = is_final_error(answer.sqlstate);
        session_.close();
    }

    // Returns the time of the next call.
    Usec advance() {
        const Usec now = boot_now();
        if (session_.state() == Session::State::closed && now >= open_at_) {
            session_.open();
            open_at_ = now + reconnect_pause;
        }
        if (session_.state() == Session::State::idle) {
            asked_ = true;
            session_.send(
                for_each_lease("@.lease_release(l.name, $3, $4::pg_catalog.interval, l.token)"),
                lease_parameters(tenure_, keep_ ? Value(interval_literal(*keep_)) : Value()),
                until_);
        }
        return session_.state() == Session::State::closed ? open_at_ : session_.due();
    }

    Session &session_;
    const Tenure &tenure_;
    std::optional<Usec> keep_;
    Usec until_;
    Usec open_at_ = 0;
    bool asked_ = false;
    bool may_be_done_ = false; // an answer was lost, so an earlier request may have succeeded
    bool is_hopeless_ = false;
    std::string trouble_ = "the server does not answer";
};

} // namespace

std::optional<bool> release(Session &session, const Tenure &tenure, std::optional<Usec> keep,
                            Usec until) {
    return Release(session, tenure, keep, until).run();
}

} // namespace leasectl

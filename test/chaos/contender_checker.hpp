// Replays one contender's operations on one lease, in invocation order. It derives when each tenure
// was definitely live and when it had definitely ended, and checks the responses against that.
#ifndef LEASE_CHAOS_CONTENDER_CHECKER_HPP
#define LEASE_CHAOS_CONTENDER_CHECKER_HPP

#include "checker.hpp"
#include "tenures.hpp"

#include <set>

namespace chaos {

class ContenderChecker {
public:
    ContenderChecker(const History &history, const Resolutions &resolutions, Tenures &tenures,
                     std::vector<Violation> &violations)
        : history_(history), resolutions_(resolutions), clock_(history.clock_jumps),
          tenures_(tenures), violations_(violations) {}

    // Adds the guarantees that the operation implies to `tenures`, and any violations to
    // `violations`.
    void step(const Operation &operation);
    void finish() { end_guarantee(never); }

private:
    void on_live(const Operation &operation, const Resolution &resolution);
    void on_denied(const Operation &operation);
    void on_indeterminate(const Operation &operation, const Resolution &resolution);

    void check_not_ended(const Operation &operation);
    void begin_tenure(const Operation &operation);
    void check_acknowledged(const Operation &operation);
    void extend(const Operation &operation, const Resolution &resolution);
    void release(const Operation &operation, Effect effect);
    Span execution_window(const Operation &operation) const;
    void end_guarantee(Usec at);
    bool crashed_within(Span span) const;

    const History &history_;
    const Resolutions &resolutions_;
    ServerClock clock_;
    Tenures &tenures_;
    std::vector<Violation> &violations_;

    Token token_ = 0;                // identifies the current tenure, the last one observed
    std::set<Token> acknowledged_;   // tokens returned by this contender's acquisitions
    Guarantee guarantee_{};          // for the current tenure; none if `since` is `never`
    Usec max_expiry_ = 0;            // upper bound on the expiry, on the server's clock
    Usec released_after_ = 0;        // lower bound on the time of a definite release, or 0
    bool may_have_acquired_ = false; // an indeterminate acquisition can explain any later token
    bool grant_is_known_ = false;    // the current tenure's acquisition time is known
    bool attached_ = false;          // possibly attached, so the server may renew or release it
    bool may_be_in_flight_ = false;  // a call without a response may take effect at any time
};

} // namespace chaos

#endif

#include "leasectl/run/release.hpp"

#include "leasectl/db/insist.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

std::optional<bool> release(Session &session, const Tenure &tenure, std::optional<Usec> keep,
                            Usec until) {
    const auto [answer, may_be_done] = insist(
        session, for_each_lease("@.lease_release(l.name, $3, $4::pg_catalog.interval, l.token)"),
        lease_parameters(tenure, keep ? Value(interval_literal(*keep)) : Value()), until);
    if (!answer.fine)
        say("could not release " + tenure.label() +
            ", so it stays held until the end of the TTL: " + answer.error);
    // The query of a command that was killed goes on, and keeps its fence.
    if (!answer.fine && session.state() == Session::State::busy)
        say("an open transaction may keep the lease; to see it, run: leasectl waiters");
    if (!answer.fine || (may_be_done && !answer.is_true()))
        return std::nullopt;
    return answer.is_true();
}

} // namespace leasectl

#include "leasectl/run/release.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/retry.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

std::optional<bool> release(Session &session, const Tenure &tenure, std::optional<Usec> keep,
                            Usec until) {
    // Without tokens, the acquisition is in doubt. Its expiry is unknown, and the server's warning
    // that the owner holds no lease would be a false alarm.
    const bool may_be_unheld = tenure.tokens.empty();
    const Statement statement = {sql::release,
                                 {array_literal(tenure.names), array_literal(tenure.tokens),
                                  tenure.owner, keep ? Value(interval_literal(*keep)) : Value()},
                                 Commit::immediate,
                                 may_be_unheld};
    const auto [response, in_doubt] =
        retry(session, statement, until, may_be_unheld ? until : tenure.deadline());
    if (!response.ok)
        say("could not release " + tenure.label() +
            ", so it may stay held until it expires: " + response.error);
    // A killed command's query keeps running on the server, and keeps its fence.
    if (!response.ok && session.state() == Session::State::busy)
        say("to see whether an open transaction is blocking the release, run: leasectl waiters");
    if (!response.ok || (in_doubt && !response.is_true()))
        return std::nullopt;
    return response.is_true();
}

} // namespace leasectl

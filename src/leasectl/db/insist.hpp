// Repeats a statement over new connections until the server has executed it.
#pragma once

#include "leasectl/db/session.hpp"
#include "leasectl/os/signals.hpp"

namespace leasectl {

struct Insistence {
    Usec until = 0;        // time to give up
    Usec patience = never; // for each answer
    // If set, a signal that asks leasectl to end leaves only `farewell`.
    const Signals *signals = nullptr;
    Usec farewell = 0;
};

struct Outcome {
    Answer answer;            // the success, or the last failure
    bool may_be_done = false; // an answer was lost, so an earlier request may have succeeded
};

// Gives up at once after an error that would come again. The session may be in any state.
Outcome insist(Session &session, const std::string &sql, const std::vector<Value> &parameters,
               Insistence limits);

} // namespace leasectl

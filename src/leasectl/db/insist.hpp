// Repeats a statement over new connections until the server has executed it.
#pragma once

#include "leasectl/db/session.hpp"

namespace leasectl {

struct Outcome {
    Answer answer;            // the success, or the last failure
    bool may_be_done = false; // an answer was lost, so an earlier request may have succeeded
};

// Returns true after a success, or after an error that would come again.
bool is_last(const Answer &answer);

// Gives up at `until`, or at once after such an error. The session may be in any state.
Outcome insist(Session &session, const std::string &sql, const std::vector<Value> &parameters,
               Usec until);

} // namespace leasectl

// Retries a statement over new connections until the server has executed it.
#pragma once

#include "leasectl/db/session.hpp"

namespace leasectl {

struct RetryResult {
    Response response;     // the success, or the last failure
    bool in_doubt = false; // a response was lost, so an earlier request may have succeeded
};

// Returns true after a success, or after a permanent error.
bool is_final(const Response &response);

// Gives up at `until`, or immediately after a permanent error. The session may be in any state.
// If a response is still outstanding at `until`, only that connection may be at fault, so a new one
// gets the repeat timeout, but no time beyond `expiry`.
RetryResult retry(Session &session, const Statement &statement, Usec until, Usec expiry);

} // namespace leasectl

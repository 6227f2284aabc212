// Tests the server's lease guarantees with several concurrent sessions, so that users can check a
// managed service or another engine before relying on it.
#pragma once

#include "leasectl/db/client.hpp"

#include <vector>

namespace leasectl {

// Uses new lease names, and deletes their rows at the end. The seed selects the order of the calls.
// Returns a row for each promise: its name, "ok", "broken" or "skipped", and a message.
std::vector<Row> check_promises(ConnectionOptions &options, Client &client, unsigned seed);

} // namespace leasectl

// The workloads. Each client process generates random lease operations, and continues after any
// fault.
#ifndef LEASE_CHAOS_WORKLOAD_HPP
#define LEASE_CHAOS_WORKLOAD_HPP

#include "config.hpp"
#include "events.hpp"

namespace chaos {

// Recreates the extension and the tables that the clients write to.
void create_schema(const Config &config);
std::vector<Write> read_writes(const Config &config);

// The main loop of a client process. `incarnation` selects the random stream, and is new for each
// restart of a client.
[[noreturn]] void run_workload(const Config &config, SharedState &shared, const EventWriter &events,
                               int incarnation);

} // namespace chaos

#endif

// Creates pipes and sockets that exec closes.
// Invariant: only the thread that forks calls these functions. So no process can start between the
// creation of a descriptor and the setting of its flags.
#pragma once

namespace leasectl {

enum class Blocking { no, yes };

// Both throw std::system_error.
void make_pipe(int (&ends)[2], Blocking blocking);
void make_socket_pair(int (&ends)[2]); // a stream that never blocks

} // namespace leasectl

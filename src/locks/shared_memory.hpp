// Named DSM segments, which provide shared memory without shared_preload_libraries.
// Invariant: the first backend that needs a segment creates it, and it stays pinned until shutdown.
#ifndef LEASE_LOCKS_SHARED_MEMORY_HPP
#define LEASE_LOCKS_SHARED_MEMORY_HPP

#include "server.hpp"

namespace lease {

// Maps the named segment for the rest of the session, and calls `initialize` if it is new. Keep the
// address, because a backend cannot attach twice. Errors: those of dsm_create() and dsm_attach(),
// such as out of memory.
void *attach_shared_memory(const char *name, Size size, void (*initialize)(void *));

} // namespace lease

#endif

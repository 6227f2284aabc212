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

// Returns where the segment's handle is stored, which is DSM_HANDLE_INVALID until a backend creates
// the segment. Errors: out of shared memory.
const volatile dsm_handle *shared_memory_handle(const char *name);

// Like attach_shared_memory(), for a struct of a few bytes, which fits into the slack of the main
// segment. A backend may call this again. Errors: out of shared memory.
void *attach_shared_struct(const char *name, Size size, void (*initialize)(void *));

// Runs `work`, which calls one of the functions above, and returns false if it fails. Leases work
// without shared memory, so this swallows any error except a query cancel, and logs only the
// session's first one, as `problem` with this `detail`.
bool try_shared_memory(void (*work)(), const char *problem, const char *detail);

} // namespace lease

#endif

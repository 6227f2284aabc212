#include "locks/shared_memory.hpp"

extern "C" {
#include "storage/dsm.h"
#include "storage/shmem.h"
}

namespace lease {

// The DSM handle lives in the main shared memory segment, whose slack is enough for it.
// GetNamedDSMSegment() would do this job, but exists only since PostgreSQL 17.
void *attach_shared_memory(const char *name, Size size, void (*initialize)(void *)) {
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    bool found = false;
    auto *handle = (dsm_handle *)ShmemInitStruct(name, sizeof(dsm_handle), &found);
    if (!found)
        *handle = DSM_HANDLE_INVALID;
    const bool is_new = *handle == DSM_HANDLE_INVALID;
    dsm_segment *segment = is_new ? dsm_create(size, 0) : dsm_attach(*handle);
    if (segment == nullptr)
        elog(ERROR, "could not map shared memory segment \"%s\"", name);
    if (is_new) {
        initialize(dsm_segment_address(segment));
        dsm_pin_segment(segment);
        *handle = dsm_segment_handle(segment);
    }
    dsm_pin_mapping(segment);
    LWLockRelease(AddinShmemInitLock);
    return dsm_segment_address(segment);
}

} // namespace lease

#include "locks/shared_memory.hpp"

#include "locks/subtransaction.hpp"

namespace lease {

namespace {

// The DSM handle lives in the main shared memory segment, whose slack is enough for it.
// GetNamedDSMSegment() would do this job, but exists only since PostgreSQL 17. The caller holds
// AddinShmemInitLock.
dsm_handle *find_handle(const char *name) {
    bool found = false;
    auto *handle = (dsm_handle *)ShmemInitStruct(name, sizeof(dsm_handle), &found);
    if (!found)
        *handle = DSM_HANDLE_INVALID;
    return handle;
}

} // namespace

void *attach_shared_memory(const char *name, Size size, void (*initialize)(void *)) {
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    dsm_handle *handle = find_handle(name);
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

const volatile dsm_handle *shared_memory_handle(const char *name) {
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    const dsm_handle *handle = find_handle(name);
    LWLockRelease(AddinShmemInitLock);
    return handle;
}

void *attach_shared_struct(const char *name, Size size, void (*initialize)(void *)) {
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    bool found = false;
    void *memory = ShmemInitStruct(name, size, &found);
    if (!found)
        initialize(memory);
    LWLockRelease(AddinShmemInitLock);
    return memory;
}

bool try_shared_memory(void (*work)(), const char *problem, const char *detail) {
    static bool has_logged = false;
    const auto log_and_ignore = [problem, detail](const ErrorData &error) {
        if (error.sqlerrcode == ERRCODE_QUERY_CANCELED)
            return false;
        if (!has_logged)
            ereport(LOG_SERVER_ONLY,
                    (errmsg("%s: %s", problem, error.message), errdetail_internal("%s", detail)));
        has_logged = true;
        return true;
    };
    const auto run = [work] {
        work();
        return true;
    };
    return in_subtransaction(run, log_and_ignore);
}

} // namespace lease

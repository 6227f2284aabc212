#include "locks/session_lock.hpp"

namespace lease {

namespace {

// DISCARD ALL releases the session lock, and a pooler then gives the backend to another client. We
// advance the start time by a microsecond in that case, so that taking the lock again does not
// revive the previous client's attachments.
Usec session_start = 0;

} // namespace

void identify_session() {
    if (session_start == 0)
        session_start = MyStartTimestamp;
    else if (!server::holds_lock(own_session_tag(), ExclusiveLock))
        session_start++;
}

Row row_attached_here(const Row &row) {
    return row_after_attach(row, MyProcPid, session_start);
}

bool is_attached_here(const Row &row) {
    return row.session_pid == MyProcPid && session_start != 0 && row.session_start == session_start;
}

bool session_is_alive(const Row &row) {
    if (is_attached_here(row)) // DISCARD ALL may have released the lock
        return server::holds_lock(own_session_tag(), ExclusiveLock);
    return is_held_by_session(session_tag(*row.session_pid, row.session_start.value_or(0)));
}

LOCKTAG own_session_tag() {
    return session_tag(MyProcPid, session_start);
}

void hold_session_lock() {
    const LOCKTAG session = own_session_tag();
    if (!server::holds_lock(session, ExclusiveLock))
        LockAcquire(&session, ExclusiveLock, /*sessionLock=*/true, /*dontWait=*/false);
}

} // namespace lease

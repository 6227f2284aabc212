#include "waiting/wait_loop.hpp"

#include "session/keepalive.hpp"

extern "C" {
// Declared in libpq/libpq.h, which cannot be included without Kerberos headers.
bool pq_check_connection(void);
}

namespace lease {

namespace {

constexpr Usec max_sleep = 1000000;

// By default, PostgreSQL does not notice a disconnect while the backend sleeps. Returns true if we
// cannot tell.
bool socket_is_open() {
    return !can_detect_disconnect() || pq_check_connection();
}

void exit_unless_connected(bool is_connected) {
    if (!is_connected) {
        ClientConnectionLost = true;
        InterruptPending = true;
    }
    CHECK_FOR_INTERRUPTS();
}

} // namespace

WaitLoop begin_wait_loop() {
    WaitLoop loop = {CurrentMemoryContext, nullptr};
    loop.per_iteration =
        AllocSetContextCreate(loop.caller, "waiting for a lease", ALLOCSET_DEFAULT_SIZES);
    return loop;
}

void end_wait_loop(const WaitLoop &loop) {
    MemoryContextSwitchTo(loop.caller);
    MemoryContextDelete(loop.per_iteration);
}

void begin_iteration(const WaitLoop &loop) {
    MemoryContextReset(loop.per_iteration);
    MemoryContextSwitchTo(loop.per_iteration);
    ResetLatch(MyLatch);
    exit_unless_connected(socket_is_open());
}

void exit_if_client_is_gone() {
    exit_unless_connected(socket_is_open() && client_is_reachable());
}

Usec next_poll_at(Usec instant, std::optional<Usec> deadline) {
    Usec at = read_clock() + max_sleep;
    if (instant != 0)
        at = Min(at, instant);
    if (deadline)
        at = Min(at, *deadline);
    return at;
}

void sleep_until(Usec instant) {
    const Usec length = instant - read_clock();
    if (length <= 0)
        return;
    // Watch the socket too, because a backend that outlived its client could receive a hand-over.
    const int closed = can_detect_disconnect() ? WL_SOCKET_CLOSED : 0;
    WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | closed,
                      closed != 0 ? client_socket() : PGINVALID_SOCKET, (long)(length / 1000) + 1,
                      server::queue_wait_event());
}

} // namespace lease

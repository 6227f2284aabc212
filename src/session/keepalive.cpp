#include "session/keepalive.hpp"

extern "C" {
#include <netinet/tcp.h>
#include <sys/socket.h>

// These are declared in libpq/libpq-be.h, which cannot be included without Kerberos headers.
int pq_getkeepalivesidle(struct Port *port);
int pq_getkeepalivesinterval(struct Port *port);
int pq_getkeepalivescount(struct Port *port);
int pq_setkeepalivesidle(int idle, struct Port *port);
int pq_setkeepalivesinterval(int interval, struct Port *port);
int pq_setkeepalivescount(int count, struct Port *port);
}

namespace lease {

namespace {

constexpr int probes = 3;
// Timeouts are the number of seconds for which the client's machine may be unresponsive.
constexpr int min_timeout = 1 + probes;
constexpr int max_timeout = 3600;
constexpr int no_timeout = PG_INT32_MAX;

struct AttachedLeases {
    int leases = 0;        // too high if the keeper or another session has released some
    int pending_delta = 0; // added to `leases` if the open transaction commits
    int timeout = no_timeout;
    LOCKTAG session = {};
};

AttachedLeases attached;
volatile sig_atomic_t active_timeout = no_timeout;
TimeoutId timer = MAX_TIMEOUTS; // until it is registered

#ifdef __linux__

tcp_info connection_state() {
    tcp_info info = {};
    socklen_t size = sizeof(info);
    getsockopt(client_socket(), IPPROTO_TCP, TCP_INFO, &info, &size);
    return info;
}

// Closes the connection if sent data has gone unacknowledged for the timeout, unless the user has
// configured TCP timeouts. Linux sends no keepalives in that state, and would retransmit for 15
// minutes. TCP_USER_TIMEOUT is no alternative, because it also disconnects a client that reads
// slowly. Runs in the SIGALRM handler.
void close_if_unacknowledged() {
    const tcp_info info = connection_state();
    if (tcp_keepalives_idle == 0 && tcp_user_timeout == 0 && info.tcpi_retransmits > 1 &&
        info.tcpi_last_ack_recv / 1000 >= (uint32)active_timeout)
        shutdown(client_socket(), SHUT_RDWR);
}

// Returns true if the client's receive window is full, and its machine has acknowledged the last
// window probe. Linux sends no keepalives in that state, and probes up to two minutes apart.
bool is_slow_reader(const tcp_info &info) {
    return info.tcpi_backoff > 0 && info.tcpi_retransmits == 0 && info.tcpi_probes == 0;
}

bool is_known_alive() {
    constexpr uint32 recently = 1000; // milliseconds
    const tcp_info info = connection_state();
    return info.tcpi_last_ack_recv < recently || is_slow_reader(info);
}

#else

void close_if_unacknowledged() {}

#endif

void lower_if_default(int setting, int value, int (*get)(struct Port *),
                      int (*set)(int, struct Port *)) {
    if (setting == 0 && value < get(MyProcPort))
        set(value, MyProcPort);
}

// Splits the timeout so that idle + probes * interval adds up to it.
void lower_keepalives(int timeout) {
    const int interval = Max(1, timeout / (2 * probes));
    lower_if_default(tcp_keepalives_idle, timeout - probes * interval, pq_getkeepalivesidle,
                     pq_setkeepalivesidle);
    lower_if_default(tcp_keepalives_interval, interval, pq_getkeepalivesinterval,
                     pq_setkeepalivesinterval);
    lower_if_default(tcp_keepalives_count, probes, pq_getkeepalivescount, pq_setkeepalivescount);
}

void restore_keepalives() {
    pq_setkeepalivesidle(tcp_keepalives_idle, MyProcPort);
    pq_setkeepalivesinterval(tcp_keepalives_interval, MyProcPort);
    pq_setkeepalivescount(tcp_keepalives_count, MyProcPort);
}

// Sets the keepalives and arms the timer. That is needed even if the timeout is unchanged, because
// RESET restores the keepalives, and error recovery disables all timers.
void apply_timeout(int timeout) {
    if (timeout != active_timeout) {
        restore_keepalives();
        disable_timeout(timer, false);
        active_timeout = timeout;
    }
    if (timeout == no_timeout)
        return;
    lower_keepalives(timeout);
    if (!get_timeout_active(timer)) {
        const int period = timeout * 250; // a quarter of the timeout, in milliseconds
        enable_timeout_every(timer, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), period),
                             period);
    }
}

void on_transaction_end(XactEvent event, void *) {
    if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)
        attached.leases += attached.pending_delta;
    else if (event != XACT_EVENT_ABORT)
        return;
    attached.pending_delta = 0;
    if (attached.leases <= 0 || !server::holds_lock(attached.session, ExclusiveLock))
        attached = {};
    apply_timeout(attached.timeout);
}

// Returns false for a Unix socket, and for a process without a client.
bool has_tcp_client() {
    return pq_getkeepalivesidle(MyProcPort) > 0;
}

// Must precede the first apply_timeout() of the process.
void register_callbacks() {
    if (timer != MAX_TIMEOUTS)
        return;
    timer = RegisterTimeout(USER_TIMEOUT, close_if_unacknowledged);
    RegisterXactCallback(on_transaction_end, nullptr);
}

int timeout_for(Usec ttl) {
    return (int)Min(Max(ttl / 1000000, min_timeout), max_timeout);
}

} // namespace

// The socket is the first member of struct Port, whose header cannot be included.
int client_socket() {
    return *(const pgsocket *)MyProcPort;
}

void set_client_timeout(Usec ttl) {
    if (!has_tcp_client())
        return;
    register_callbacks();
    apply_timeout(Min(timeout_for(ttl), active_timeout));
}

void set_client_timeout_while_attached(Usec ttl, const LOCKTAG &session) {
    if (!has_tcp_client())
        return;
    attached.pending_delta++;
    attached.timeout = Min(timeout_for(ttl), attached.timeout);
    attached.session = session;
    set_client_timeout(ttl);
}

// Detaching in a subtransaction does not count, because a rollback would attach the lease again.
void count_detached_lease() {
    if (attached.timeout != no_timeout && GetCurrentTransactionNestLevel() == 1)
        attached.pending_delta--;
}

bool client_is_reachable() {
#ifdef __linux__
    constexpr Usec probe_timeout = 2000000;
    if (!has_tcp_client() || is_known_alive())
        return true;
    register_callbacks();
    // These values make the kernel send a keepalive immediately, and then one per second.
    pq_setkeepalivesidle(1, MyProcPort);
    pq_setkeepalivesinterval(1, MyProcPort);
    const Usec end = GetCurrentTimestamp() + probe_timeout;
    while (!is_known_alive()) {
        if (GetCurrentTimestamp() >= end)
            return false;
        pg_usleep(500);
    }
    restore_keepalives();
    apply_timeout(active_timeout);
#endif
    return true;
}

} // namespace lease

#include "nemesis.hpp"

#include "client.hpp"
#include "text.hpp"

#include <csignal>
#include <cstdlib>
#include <stdexcept>

namespace chaos {

namespace {

// Returns the PID of a random backend that matches `condition`, or 0 if none does.
int random_backend(NemesisContext &context, Session &session, const std::string &condition) {
    const Response response =
        session.query_or_throw("SELECT pid FROM pg_stat_activity WHERE " + condition);
    return response.rows.empty() ? 0 : std::stoi(*context.rng.one_of(response.rows)[0]);
}

constexpr const char *clients = "application_name = 'client'";

void cancel(NemesisContext &context) {
    context.delay(0, 300 * millisecond);
    Session session = nemesis_session();
    if (const int pid = random_backend(context, session, clients); pid != 0)
        context.run(session, text("SELECT pg_cancel_backend(", pid, ")"), "query cancelled");
}

void terminate(NemesisContext &context) {
    context.delay(0, 800 * millisecond);
    Session session = nemesis_session();
    const bool keeper = context.rng.one_in(4);
    const int pid =
        random_backend(context, session, keeper ? "backend_type = 'lease keeper'" : clients);
    if (pid != 0)
        context.run(session, text("SELECT pg_terminate_backend(", pid, ")"),
                    keeper ? "keeper terminated" : "backend terminated");
}

void delay_crash(NemesisContext &context) {
    context.delay(2 * second, 8 * second);
    while (context.shared.crashes_suspended)
        context.delay(0, 20 * millisecond);
}

// Records an open-ended crash first, because this process may never get to record its end.
template <typename Inject> void record_crash(const EventWriter &events, Inject inject) {
    Span when{now(), never};
    events.emit(Event::crash(when));
    inject();
    when.to = now();
    events.emit(Event::crash(when));
}

// Once the postmaster notices the dead backend, it terminates all sessions and runs crash recovery.
void kill_backend(NemesisContext &context) {
    delay_crash(context);
    Session session = nemesis_session();
    const int pid = random_backend(context, session, clients);
    if (pid == 0)
        return;
    record_crash(context.events, [pid] {
        while (kill(pid, SIGKILL) == 0)
            sleep_for(millisecond);
        connect_with_retry("application_name=nemesis");
    });
    context.events.fault("backend killed");
}

void crash(NemesisContext &context) {
    delay_crash(context);
    record_crash(context.events, crash_server);
    context.events.fault("server crashed");
}

void jump_clock(NemesisContext &context) {
    context.delay(0, 600 * millisecond);
    ClockJump jump;
    const Usec max_offset = context.config.max_ttl * 2;
    jump.offset = context.rng.one_in(3) ? 0 : context.between(-max_offset, max_offset);
    const Usec before = context.shared.clock_offset;
    jump.from = now();
    context.shared.clock_offset = jump.offset;
    jump.to = now();
    context.events.emit(jump);
    context.events.fault(jump.offset > before ? "clock set forward" : "clock set back");
}

void break_lease(NemesisContext &context) {
    context.delay(0, 500 * millisecond);
    Session session = nemesis_session();
    static std::int64_t last_id = 0;
    Operation operation;
    operation.kind = Kind::break_lease;
    operation.lease = static_cast<int>(context.between(0, context.config.leases - 1));
    operation.id = ++last_id;
    operation.invoked = now();
    context.events.emit(operation);
    const Response response =
        session.query("SELECT lease_break($1)", {name_of_lease(operation.lease)});
    // This connection bypasses the proxy, so if it is lost, the backend has exited, and the break
    // cannot take effect later.
    operation.completed = now();
    if (!response.lost)
        operation.outcome = !response.ok()            ? Outcome::failed
                            : response.value() == "t" ? Outcome::ok
                                                      : Outcome::denied;
    context.events.emit(operation);
    context.events.fault("lease broken");
}

void dump(NemesisContext &context) {
    context.delay(second, 4 * second);
    const std::string command = std::string(std::getenv("BINDIR")) + "/pg_dump >/dev/null 2>&1";
    if (std::system(command.c_str()) == 0)
        context.events.fault("pg_dump");
}

void hold_snapshot(NemesisContext &context) {
    Session session = nemesis_session();
    session.query_or_throw("BEGIN ISOLATION LEVEL REPEATABLE READ");
    context.run(session, "SELECT count(*) FROM dist_lock", "old snapshot");
    context.delay(100 * millisecond, 2 * second);
    context.run(session, "COMMIT");
    context.delay(0, second);
}

void lock_rows(NemesisContext &context) {
    static const std::vector<std::string> strengths = {"UPDATE", "NO KEY UPDATE", "SHARE",
                                                       "KEY SHARE"};
    context.delay(0, 400 * millisecond);
    Session session = nemesis_session();
    session.query_or_throw("BEGIN");
    context.run(session,
                text("SELECT FROM dist_lock WHERE name = '",
                     name_of_lease(static_cast<int>(context.between(0, context.config.leases - 1))),
                     "' FOR ", context.rng.one_of(strengths)),
                "row locked");
    context.delay(0, 300 * millisecond);
    context.run(session, context.rng.one_in(2) ? "COMMIT" : "ROLLBACK");
}

// A prepared transaction seen in two consecutive polls counts as orphaned, because clients finish
// theirs sooner.
void resolve_orphans(NemesisContext &context) {
    static std::set<std::string> seen;
    sleep_for(500 * millisecond);
    Session session = nemesis_session();
    std::set<std::string> current;
    for (const auto &row : session.query_or_throw("SELECT gid FROM pg_prepared_xacts").rows) {
        const std::string &gid = *row[0];
        current.insert(gid);
        if (seen.count(gid) != 0)
            context.run(
                session,
                text(context.rng.one_in(2) ? "COMMIT" : "ROLLBACK", " PREPARED '", gid, "'"),
                "orphaned prepared transaction resolved");
    }
    seen = current;
}

// A nemesis throws if the server is down or the chaos phase has ended. Neither is a failure.
void try_inject(Nemesis nemesis, NemesisContext &context) {
    try {
        nemesis(context);
    } catch (const std::runtime_error &) {
        sleep_for(100 * millisecond);
    }
}

} // namespace

// The timeouts are below Session::response_timeout, so that no statement keeps running after its
// nemesis has given up on it.
Session nemesis_session() {
    return Session("application_name=nemesis "
                   "options='-c lock_timeout=2s -c statement_timeout=10s'");
}

void NemesisContext::delay(Usec low, Usec high) {
    for (const Usec until = now() + between(low, high) / config.fault_rate; now() < until;) {
        sleep_for(std::min(until - now(), 20 * millisecond));
        if (shared.phase != Phase::chaos)
            throw std::runtime_error("the chaos phase has ended");
    }
}

bool NemesisContext::run(Session &session, const std::string &sql, const std::string &fault) const {
    const Response response = session.query(sql);
    if (response.lost)
        throw std::runtime_error(response.message);
    if (response.ok() && !fault.empty())
        events.fault(fault);
    if (!response.ok() && !is_expected(response.sqlstate))
        events.emit(Event::Type::unexpected_error,
                    response.sqlstate + " " + response.message + " after " + sql);
    return response.ok();
}

const std::map<std::string, Nemesis> &nemeses() {
    static const std::map<std::string, Nemesis> all = {{"cancel", cancel},
                                                       {"terminate", terminate},
                                                       {"kill", kill_backend},
                                                       {"crash", crash},
                                                       {"clock", jump_clock},
                                                       {"vacuum", vacuum},
                                                       {"ddl", run_ddl},
                                                       {"move", move_rows},
                                                       {"purge", purge},
                                                       {"repack", repack},
                                                       {"break", break_lease},
                                                       {"dump", dump},
                                                       {"snapshot", hold_snapshot},
                                                       {"row locks", lock_rows},
                                                       {"proxy", proxy}};
    return all;
}

void run_nemesis(Nemesis nemesis, NemesisContext &context) {
    for (;;) {
        if (context.shared.phase == Phase::chaos)
            try_inject(nemesis, context);
        else
            sleep_for(20 * millisecond);
    }
}

void run_orphan_resolver(NemesisContext &context) {
    for (;;)
        try_inject(resolve_orphans, context);
}

} // namespace chaos

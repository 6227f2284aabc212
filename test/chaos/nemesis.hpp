// The nemeses, each of which runs in its own process. During the chaos phase, a nemesis repeatedly
// waits for a random time, injects a fault and records it. Clients are paused and killed by the
// parent process instead: see processes.hpp.
#ifndef LEASE_CHAOS_NEMESIS_HPP
#define LEASE_CHAOS_NEMESIS_HPP

#include "config.hpp"
#include "events.hpp"
#include "server.hpp"

#include <map>
#include <string>

namespace chaos {

struct NemesisContext {
    const Config &config;
    SharedState &shared;
    const EventWriter &events;
    Random rng;

    Usec between(Usec low, Usec high) { return rng.between(low, high); }
    // Sleeps for a random time, divided by the fault rate. Throws if the chaos phase ends
    // meanwhile.
    void delay(Usec low, Usec high);
    // Runs `sql`, and records `fault` only if it succeeds. Returns false on an error, which is
    // reported only if it is unexpected. Throws if the connection is lost.
    bool run(Session &session, const std::string &sql, const std::string &fault = "") const;
};

// Connects directly, bypassing the proxy. Throws std::runtime_error if the server is down.
Session nemesis_session();

// Injects one fault. Throws std::runtime_error if the server is down or the chaos phase has ended.
using Nemesis = void (*)(NemesisContext &);
const std::map<std::string, Nemesis> &nemeses();

[[noreturn]] void run_nemesis(Nemesis nemesis, NemesisContext &context);

// Table maintenance, in nemesis_maintenance.cpp.
void vacuum(NemesisContext &context);
void run_ddl(NemesisContext &context);
void move_rows(NemesisContext &context);
void purge(NemesisContext &context);
void repack(NemesisContext &context);
// Returns true if pg_repack is installed for this server.
bool can_repack();

// Cuts and freezes the connections that clients make through the socket in $PGHOST/proxy.
void proxy(NemesisContext &context);

// Randomly commits or rolls back orphaned prepared transactions, even after the chaos phase.
[[noreturn]] void run_orphan_resolver(NemesisContext &context);

} // namespace chaos

#endif

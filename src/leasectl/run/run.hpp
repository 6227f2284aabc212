// leasectl run: runs a command while it holds a lease.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/os/exit_status.hpp"

#include <string>
#include <vector>

namespace leasectl {

// Names the work that is done only once: by a key, or by a period.
struct OnceOptions {
    std::optional<std::string> key;
    std::optional<std::string> period; // an interval literal, like `start`
    std::optional<std::string> zone;
    std::string start;
    int attempts = 1;
    std::optional<Usec> within;      // latest start after the beginning of the period
    std::optional<Usec> retry_after; // pause between two attempts
};

struct RunOptions {
    ConnectionOptions connection;
    std::string name;               // the first lease on the command line
    std::vector<std::string> names; // of all leases, sorted
    std::string owner;
    bool owner_is_shared = false; // other runs may have the same owner
    Usec ttl = 30 * second;
    Usec wait = 0; // never: without limit
    std::optional<Usec> keep;
    std::optional<std::string> note;
    std::optional<OnceOptions> once;
    Usec grace = 2 * second;
    Usec timeout = never;
    int conflict_status = exit_not_acquired;
    bool verbose = false;
    std::vector<char *> command;
    bool has_late_separator = false; // the first "--" comes inside the command
};

RunOptions read_run_options(const CommandLine &line); // throws Failure

// Returns the exit status.
int run_command(const CommandLine &line);

} // namespace leasectl

// leasectl run: runs a command while it holds a lease.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/os/exit_status.hpp"

#include <string>
#include <vector>

namespace leasectl {

// Identifies a job that runs only once: for a key, or per period.
struct OnceOptions {
    std::optional<std::string> key;
    std::optional<std::string> period; // an interval literal, like `start`
    std::optional<std::string> zone;
    std::string start;
    int attempts = 1;
    std::optional<Usec> within;      // latest start after the beginning of the period
    std::optional<Usec> retry_after; // delay between two attempts
};

struct RunOptions {
    ConnectionOptions connection;
    std::string name;               // the first lease on the command line
    std::vector<std::string> names; // the names of all leases, sorted
    std::string owner;
    bool owner_is_shared = false; // other runs may have the same owner
    Usec ttl = 30 * second;
    Usec wait = 0; // `never` waits indefinitely
    std::optional<Usec> keep;
    std::optional<std::string> note;
    std::optional<OnceOptions> once;
    Usec grace = 0;
    Usec timeout = never;
    int conflict_status = exit_not_acquired;
    bool verbose = false;
    std::vector<char *> command;
    bool has_late_separator = false; // the first "--" comes inside the command
    bool may_lack_name = false;      // `name` may have been meant as the program
};

RunOptions read_run_options(const CommandLine &line); // throws Failure

// Returns the exit status.
int run_command(const CommandLine &line);

} // namespace leasectl

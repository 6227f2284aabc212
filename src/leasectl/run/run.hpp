// leasectl run: runs a command while it holds a lease.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/os/exit_status.hpp"

#include <string>
#include <vector>

namespace leasectl {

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
    Usec grace = 2 * second;
    int conflict_status = exit_not_acquired;
    bool verbose = false;
    std::vector<char *> command;
};

RunOptions read_run_options(int argc, char **argv); // throws Failure

// Returns the exit status.
int run_command(int argc, char **argv);

} // namespace leasectl

// The commands that show or change leases and runs. Each returns its exit status.
#pragma once

#include "leasectl/text/options.hpp"

namespace leasectl {

int list_leases(const CommandLine &line);
int list_runs(const CommandLine &line);
int list_waiters(const CommandLine &line);
int break_lease(const CommandLine &line);
int reopen_lease(const CommandLine &line);
int hand_over_lease(const CommandLine &line);
int release_all_leases(const CommandLine &line);
int forget_key(const CommandLine &line);
int purge_rows(const CommandLine &line);
int watch_lease(const CommandLine &line);

} // namespace leasectl

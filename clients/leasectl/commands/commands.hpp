// The commands that show or change leases and runs. Each returns its exit status.
#pragma once

#include "leasectl/text/options.hpp"

namespace leasectl {

// Selects the runs of the name $1, the newest first. Only this form makes the planner use the index
// of names: see sql/runs/table.sql.
constexpr const char *newest_runs_of_name =
    " WHERE name OPERATOR(pg_catalog.=) ANY (ARRAY[$1::pg_catalog.text])"
    " AND started_at OPERATOR(pg_catalog.>) '-infinity'"
    " ORDER BY name DESC, started_at DESC, token DESC";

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

// The commands that show leases, and those that end a tenure or a cooling time. Each returns its
// exit status.
#pragma once

namespace leasectl {

int list_leases(int argc, char **argv);
int list_waiters(int argc, char **argv);
int break_lease(int argc, char **argv);
int reopen_lease(int argc, char **argv);
int hand_over_lease(int argc, char **argv);
int release_all_leases(int argc, char **argv);
int watch_lease(int argc, char **argv);

} // namespace leasectl

// Asks for a password on the terminal.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/os/clock.hpp"
#include "leasectl/os/signals.hpp"

namespace leasectl {

// Asks for the password and keeps it in `options`. Returns false if there is no terminal, or if
// leasectl is in the background and no shell can bring it to the foreground. Throws Failure if a
// signal tells leasectl to exit, or if nothing is entered by `until`.
bool ask_password(ConnectionOptions &options, const Signals &signals, Usec until);

// Does the same for a command that does not handle signals itself.
bool ask_password(ConnectionOptions &options);

} // namespace leasectl

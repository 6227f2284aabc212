// Explains why a command did not start.
#pragma once

#include "leasectl/run/run.hpp"

namespace leasectl {

void explain_exec_error(const RunOptions &options, int error);

// Reports CRLF in a script if its interpreter may have ended with this status because of it.
// Returns true after a report.
bool explain_line_ends(const std::string &program, int status);

} // namespace leasectl

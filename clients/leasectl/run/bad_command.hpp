// Explains why a command did not start.
#pragma once

#include "leasectl/run/run.hpp"

namespace leasectl {

void explain_exec_error(const RunOptions &options, int error);

// Reports CRLF line endings in a script if they may have caused this exit status. Returns true if
// it reported them.
bool explain_line_ends(const std::string &program, int status);

} // namespace leasectl

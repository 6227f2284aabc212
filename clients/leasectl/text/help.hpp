// Formats the help. completion.bash reads the lines of commands and options.
#pragma once

#include "leasectl/text/syntax.hpp"

namespace leasectl {

std::string usage(); // a line for each subcommand
std::string general_help();
std::string help_for(const Syntax &syntax);

} // namespace leasectl

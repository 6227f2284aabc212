// The environment of the programs that leasectl runs.
#pragma once

#include <string>
#include <vector>

namespace leasectl {

std::string variable(const char *name); // empty if it is not set

// Sets a variable for leasectl and its libraries, unless the user has set it. The programs that
// leasectl runs do not get it.
void default_variable(const std::string &name, const std::string &value);

// Returns the environment that leasectl was started with, plus the variables in `added`, which
// override those of the same name. The list is null-terminated, and points into `added` and the
// environment.
std::vector<char *> environment_with(const std::vector<std::string> &added);

// Makes these variables the environment of a new process, before it calls exec.
void replace_environment(char **variables) noexcept;

} // namespace leasectl

// Looks at the file of a program, to tell whether and why exec fails.
#pragma once

#include <optional>
#include <string>

namespace leasectl {

// Searches PATH as exec does. Returns a file that may not be executed only if there is no other.
std::optional<std::string> find_program(const std::string &name);

// Returns the first line of a script without "#!", and an empty text for other programs.
std::string interpreter_line(const std::string &name);

// Returns the interpreter of a script if that does not exist.
std::optional<std::string> missing_interpreter(const std::string &name);

// Returns the errno that exec is certain to give, or 0.
int foreseen_exec_error(const std::string &name);

} // namespace leasectl

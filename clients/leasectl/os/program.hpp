// Inspects a program's file to find out whether and why exec would fail.
#pragma once

#include <optional>
#include <string>

namespace leasectl {

// Searches PATH as exec does. Returns a non-executable file only if there is no executable one.
std::optional<std::string> find_program(const std::string &name);

// Returns the first line of a script without "#!", and an empty string for other programs.
std::string interpreter_line(const std::string &name);

// Returns the interpreter of a script if that does not exist.
std::optional<std::string> missing_interpreter(const std::string &name);

// Returns the errno that exec is certain to give, or 0.
int predict_exec_error(const std::string &name);

} // namespace leasectl

// Quotes text for the commands that leasectl suggests.
// Invariant: the result has no control characters, and means exactly the text if a user pastes it.
#pragma once

#include <string>

namespace leasectl {

// Returns an operand of leasectl for a shell, after "--" if it looks like an option.
std::string shell_operand(const std::string &text);

std::string sql_literal(const std::string &text);

// Cuts off a text that may be a misplaced URL or connection string, before its password.
std::string without_password(const std::string &text);

} // namespace leasectl

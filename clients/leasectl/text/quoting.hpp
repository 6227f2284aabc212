// Quotes text for the commands that leasectl suggests.
// Invariant: the result has no control characters, and means exactly the text if a user pastes it.
#pragma once

#include <string>
#include <vector>

namespace leasectl {

std::string shell_word(const std::string &text);

// Returns operands of leasectl for a shell, after "--" if one looks like an option.
std::string shell_operands(const std::vector<std::string> &operands);

std::string sql_literal(const std::string &text);

// Cuts off a string that may be a misplaced URL or connection string, before its password.
std::string without_password(const std::string &text);

} // namespace leasectl

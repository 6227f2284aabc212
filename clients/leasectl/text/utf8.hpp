// Validates UTF-8, because text from an SQL_ASCII database can contain any bytes.
#pragma once

#include <string>

namespace leasectl {

// Returns the length of the UTF-8 sequence at this position, or 0 if it is not valid.
std::size_t sequence_length(const std::string &text, std::size_t at);

bool is_utf8(const std::string &text);

} // namespace leasectl

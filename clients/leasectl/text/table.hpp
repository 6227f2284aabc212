// Formats rows as a table for display.
#pragma once

#include "leasectl/text/output.hpp"

namespace leasectl {

// Returns the width of the terminal, or nothing if standard output is not a terminal.
std::optional<std::size_t> terminal_width();

// A table wider than `max_width` is narrowed as far as the Fit of its columns allows.
std::string format_table(const std::vector<Column> &columns, const std::vector<Row> &rows,
                         std::optional<std::size_t> max_width);

} // namespace leasectl

// Formats rows as a table for people.
#pragma once

#include "leasectl/text/output.hpp"

namespace leasectl {

// Returns the number of columns of the terminal at standard output, or nothing if it is none.
std::optional<std::size_t> terminal_width();

// A table that is wider than `room` gets narrower as the Fit of its columns allows.
std::string format_table(const std::vector<Column> &columns, const std::vector<Row> &rows,
                         std::optional<std::size_t> room);

} // namespace leasectl

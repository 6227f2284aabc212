// Describes the columns of rows, formats rows as JSON, and prints.
#pragma once

#include "leasectl/text/row.hpp"

#include <string>
#include <vector>

namespace leasectl {

enum class Kind {
    text,
    number,
    seconds, // a number in JSON, a duration in a table
};

enum class Shown {
    always,
    in_json,
    in_table,
    if_set, // always in JSON, but in a table only if a row has a value
};

// What happens to a column if the table is too wide for the terminal.
enum class Fit { whole, dropped, cut_first, cut_last };

struct Column {
    const char *name = ""; // in JSON; in capitals above a table
    Kind kind = Kind::text;
    Shown shown = Shown::always;
    Fit fit = Fit::whole;
    std::string (*brief)(const std::string &) = nullptr; // shortens a value for such a table
};

// Returns an array with one object on each line.
std::string format_json(const std::vector<Column> &columns, const std::vector<Row> &rows);

std::string json_object(const std::vector<Column> &columns, const Row &row);

// Replaces bytes that are not valid UTF-8 by U+FFFD. An SQL_ASCII database may contain such bytes.
std::string json_string(const std::string &text);

// Writes to standard output without delay. Throws Failure(exit_output) if that fails.
void print(const std::string &text);

} // namespace leasectl

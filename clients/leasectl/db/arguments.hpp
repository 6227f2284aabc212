// Builds arguments for the lease functions.
#pragma once

#include <string>
#include <vector>

namespace leasectl {

// Returns an owner that is unique for each call. The random number distinguishes hosts with the
// same name and processes with the same ID.
std::string unique_owner();

// Returns a PostgreSQL array literal.
std::string array_literal(const std::vector<std::string> &elements);

} // namespace leasectl

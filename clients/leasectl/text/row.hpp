// A row of a result, with its values as text.
#pragma once

#include <optional>
#include <string>
#include <vector>

namespace leasectl {

using Value = std::optional<std::string>; // nothing: NULL
using Row = std::vector<Value>;

} // namespace leasectl

#include "leasectl/db/record.hpp"

#include <algorithm>
#include <stdexcept>

namespace leasectl {

bool Record::has(std::string_view column) const {
    return std::find(columns_->begin(), columns_->end(), column) != columns_->end();
}

const Value &Record::operator[](std::string_view column) const {
    const auto found = std::find(columns_->begin(), columns_->end(), column);
    if (found == columns_->end())
        throw std::out_of_range("the response has no column " + std::string(column));
    return values_[static_cast<std::size_t>(found - columns_->begin())];
}

} // namespace leasectl

// A row of a response, whose values are read by the names of their columns.
#pragma once

#include "leasectl/text/row.hpp"

#include <memory>
#include <string_view>
#include <utility>

namespace leasectl {

class Record {
public:
    using Columns = std::shared_ptr<const std::vector<std::string>>; // shared by all rows

    Record(Columns columns, Row values)
        : columns_(std::move(columns)), values_(std::move(values)) {}

    bool has(std::string_view column) const;
    const Value &operator[](std::string_view column) const; // throws if there is no such column
    const Value &value() const { return values_.at(0); }    // for a response with one column
    const Row &values() const { return values_; }

private:
    Columns columns_;
    Row values_;
};

} // namespace leasectl

#include "leasectl/run/tenure.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>

namespace leasectl {

const std::string &Tenure::token_of(const std::string &name) const {
    const auto place = std::find(names.begin(), names.end(), name) - names.begin();
    return tokens.at(static_cast<std::size_t>(place));
}

std::string Tenure::label() const {
    std::string label;
    for (const std::string &name : names)
        label += (label.empty() ? "" : ", ") + quoted(name);
    return label;
}

std::vector<Value> attempt_parameters(const Tenure &tenure) {
    return {tenure.is_multi() ? array_literal(tenure.names) : tenure.names.front(), tenure.owner,
            interval_literal(tenure.ttl)};
}

} // namespace leasectl

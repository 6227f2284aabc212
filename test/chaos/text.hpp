// String formatting for SQL and reports.
#ifndef LEASE_CHAOS_TEXT_HPP
#define LEASE_CHAOS_TEXT_HPP

#include "history.hpp"

#include <sstream>
#include <string>

namespace chaos {

template <typename... Parts> std::string text(const Parts &...parts) {
    std::ostringstream out;
    (out << ... << parts);
    return out.str();
}

// Returns an array literal. The elements must not need quoting.
inline std::string array_of(const std::vector<std::string> &elements) {
    std::string array;
    for (const std::string &element : elements)
        array += (array.empty() ? "" : ",") + element;
    return "{" + array + "}";
}

inline const char *name_of(Kind kind) {
    constexpr const char *names[] = {"try",   "acquire", "renew", "release", "token", "watch",
                                     "fence", "attach",  "write", "break",   "queue"};
    return names[static_cast<int>(kind)];
}

inline std::string describe(const Operation &operation) {
    return text(name_of(operation.kind), " ", operation.id, " of contender ", operation.contender,
                ", lease ", operation.lease, ", token ", operation.token, ", invoked ",
                operation.invoked);
}

} // namespace chaos

#endif

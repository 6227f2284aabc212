// Putting words together.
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

// Returns the input text of an array. The elements need no quotes.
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

inline std::string told(const Operation &operation) {
    return text(name_of(operation.kind), " ", operation.id, " of contender ", operation.contender,
                ", lease ", operation.lease, ", token ", operation.token, ", at ", operation.asked);
}

} // namespace chaos

#endif

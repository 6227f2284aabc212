#include "leasectl/db/arguments.hpp"

#include "leasectl/os/random.hpp"

#include <cstdio>

#include <unistd.h>

namespace leasectl {

std::string unique_owner() {
    char host[129] = "";
    gethostname(host, sizeof host - 1);
    const unsigned long long random = random_number();
    char owner[192];
    std::snprintf(owner, sizeof owner, "%s:%d:%016llx", host, static_cast<int>(getpid()), random);
    return owner;
}

std::string array_literal(const std::vector<std::string> &elements) {
    std::string literal = "{";
    for (const std::string &element : elements) {
        literal += literal.size() > 1 ? ",\"" : "\"";
        for (const char each : element) {
            if (each == '"' || each == '\\')
                literal += '\\';
            literal += each;
        }
        literal += '"';
    }
    return literal + "}";
}

} // namespace leasectl

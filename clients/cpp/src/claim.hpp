// Describes a lease that is wanted or held, or several that belong together.
#pragma once

#include "answer.hpp"
#include "statements.hpp"

#include <iostream>
#include <map>
#include <random>

namespace pg_lease::detail {

// An owner for each holding, so that two holdings of one process exclude each other.
inline std::string unique_owner() {
    char host[65] = {};
    gethostname(host, sizeof host - 1);
    static std::atomic<std::uint64_t> count = [] {
        std::random_device random;
        return (std::uint64_t{random()} << 32U) | random();
    }();
    // A forked child inherits the count, and can get the process ID of an earlier child.
    const std::uint64_t number = count++ + (static_cast<std::uint64_t>(now().count()) << 20U);
    return std::string(host) + ":" + std::to_string(getpid()) + ":" + std::to_string(number);
}

// Names the leases in messages.
inline std::string title_of(const std::set<std::string> &names) {
    return (names.size() == 1 ? "lease " : "leases ") + list_of(names);
}

using Log = std::function<void(const std::string &)>;

inline void write_log(const Log &log, const std::string &line) {
    try {
        if (log)
            return log(line);
    } catch (const std::exception &) { // the line goes to the default log
    }
    std::cerr << "pg_lease: " + line + "\n";
}

struct Claim {
    Claim(const Names &its_names, const Options &options)
        : names(its_names.all()), times(options), keep(options.keep) {
        if (names.empty())
            throw Error("the list of names is empty", "22023");
    }

    std::set<std::string> names;
    bool is_single = names.size() == 1;
    std::string title = title_of(names);
    const Statements *statements = is_single ? &for_one_lease : &for_several_leases;
    std::string name = is_single ? *names.begin() : array_of(names); // for $1
    std::string owner = unique_owner();
    std::string token; // or an array of tokens; empty: not known
    Times times;
    std::optional<Duration> keep;
    std::string schema; // of the functions, once it is known

    std::map<std::string, std::int64_t> tokens() const {
        std::map<std::string, std::int64_t> all;
        std::istringstream numbers(token);
        numbers.imbue(std::locale::classic()); // a comma does not group digits
        for (const std::string &each : names) {
            if (!is_single)
                numbers.ignore(); // a brace or a comma
            numbers >> all[each];
        }
        return all;
    }

    Values for_renewal(Duration ttl) const {
        Values values = {name, owner, interval(ttl)};
        if (is_single)
            values.push_back(known_token());
        return values;
    }
    Values for_release() const {
        return {name, owner, keep ? std::make_optional(interval(*keep)) : std::nullopt,
                known_token()};
    }
    std::optional<std::string> known_token() const {
        return token.empty() ? std::nullopt : std::make_optional(token);
    }
};

} // namespace pg_lease::detail

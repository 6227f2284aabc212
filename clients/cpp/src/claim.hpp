// Describes what a caller wants to acquire or holds: one lease, or several that belong together.
#pragma once

#include "response.hpp"
#include "log.hpp"

#include <array>
#include <random>

namespace pg_lease::detail {

// Returns a new owner for each tenure, so that two calls in one process exclude each other.
inline std::string unique_owner() {
    static const auto host = [] {
        std::array<char, 65> name = {};
        gethostname(name.data(), name.size() - 1);
        return name;
    }();
    static std::atomic<std::uint64_t> count = [] {
        std::random_device random;
        return (std::uint64_t{random()} << 32U) | random();
    }();
    // The time is mixed in because a forked child inherits the count, and can reuse a process ID.
    const std::uint64_t number = count++ + (static_cast<std::uint64_t>(now().count()) << 20U);
    std::string owner;
    owner.reserve(100);
    owner.append(host.data()).append(":").append(std::to_string(this_process())).append(":");
    owner += std::to_string(number);
    return owner;
}

// Returns how messages refer to the leases, such as: lease "a".
inline std::string title_of(const std::set<std::string> &names) {
    return (names.size() == 1 ? "lease " : "leases ") + list_of(names);
}

struct Claim {
    Claim(const Names &its_names, const Options &options, const std::shared_ptr<Log> &default_log)
        : names(its_names.all()), timeouts(options), keep(options.keep),
          is_run(options.once || options.once_per),
          log(options.log ? std::make_shared<Log>(options.log) : default_log) {
        if (names.empty())
            throw Error("the list of names is empty", "22023");
        reject_zero_byte(name); // A zero byte would otherwise fail a whole batch.
        if (keep == 0s)
            keep.reset();
    }

    Instant began = now();
    std::set<std::string> names;
    bool is_single = names.size() == 1;
    std::string title = title_of(names);
    const Statements *statements = is_single ? &for_one_lease : &for_several_leases;
    std::string name = is_single ? *names.begin() : array_of(names); // This is $1.
    std::string owner = unique_owner();
    std::optional<std::string> token; // It is an array for several leases.
    Timeouts timeouts;
    std::optional<Duration> keep;
    bool is_run;
    std::shared_ptr<Log> log;
    std::shared_ptr<const Server> server; // This server granted the lease.

    std::map<std::string, std::int64_t> tokens() const {
        std::map<std::string, std::int64_t> all;
        const auto numbers = is_single ? std::vector{*token} : elements(*token);
        for (const std::string &each : names)
            all.emplace(each, std::stoll(numbers.at(all.size())));
        return all;
    }

    // Returns a hint to append to the reason for a loss, if the connection that found the loss has
    // another role than the one that acquired the lease.
    std::string role_hint(const std::string &role) const {
        if (!server || role == server->role)
            return "";
        return "; it was acquired by role \"" + server->role +
               "\", but the connection has role \"" + role +
               "\": give all connections the same role with ALTER ROLE .. SET role";
    }
    std::string role_hint(const Response &response) const {
        return response.server ? role_hint(response.server->role) : "";
    }
    // Returns the same hint if only the connection's user is known, which implies the role only if
    // users do not switch roles.
    std::string user_hint(const char *user) const {
        return user != nullptr && server->user == server->role ? role_hint(user) : "";
    }

    std::string token_array() const { return is_single ? "{" + *token + "}" : *token; }
};

inline std::string unrecorded_failure(const Claim &claim, const Response &error) {
    return "could not record the failed run of " + claim.title + ": " + error.message;
}

} // namespace pg_lease::detail

// The errors and options that an application sees.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <vector>

namespace pg_lease {

using Duration = std::chrono::microseconds;

// An error of the server or of this library. Without an answer of the server, sqlstate() is empty.
class Error : public std::runtime_error {
public:
    explicit Error(const std::string &message, const std::string &sqlstate = "")
        : std::runtime_error(message) {
        sqlstate.copy(sqlstate_, sizeof sqlstate_ - 1);
    }
    std::string sqlstate() const { return sqlstate_; }

private:
    char sqlstate_[6] = {};
};

// The lease was lost. Stop the work.
class Lost : public Error {
public:
    explicit Lost(const std::string &message) : Error(message, "LEASE") {}
};

// The time to wait was over, or Leases::stop() ended the wait.
class NotAcquired : public Error {
public:
    explicit NotAcquired(const std::string &message) : Error(message, "55P03") {}
};

// The name of a lease, or of several that are taken together: "a" or {"a", "b"}
class Names {
public:
    template <class Text,
              class = std::enable_if_t<std::is_convertible_v<const Text &, std::string>>>
    Names(const Text &name) : all_{name} {}
    Names(std::initializer_list<std::string> names) : all_(names) {}
    Names(const std::vector<std::string> &names) : all_(names.begin(), names.end()) {}

    const std::set<std::string> &all() const { return all_; }

private:
    std::set<std::string> all_;
};

// An optional duration. A value that is too long for microseconds, such as seconds::max(), becomes
// the longest one.
struct OptionalDuration : std::optional<Duration> {
    OptionalDuration() = default;
    OptionalDuration(std::nullopt_t) {}
    template <class Count, class Unit> OptionalDuration(std::chrono::duration<Count, Unit> given) {
        const std::chrono::duration<double> seconds = given;
        if (std::chrono::abs(seconds) < Duration::max() / 2)
            emplace(std::chrono::duration_cast<Duration>(given));
        else
            emplace(seconds.count() > 0 ? Duration::max() : -Duration::max() / 2);
    }
    template <class Given>
    OptionalDuration(const std::optional<Given> &given)
        : OptionalDuration(given ? OptionalDuration(*given) : OptionalDuration()) {}

    const std::optional<Duration> &plain() const { return *this; }
};

// The operators of std::optional are ambiguous for two objects of a derived class.
namespace detail {
template <class T> using Comparison = std::enable_if_t<std::is_same_v<T, OptionalDuration>, bool>;
}
template <class T> detail::Comparison<T> operator==(const T &a, const T &b) {
    return a.plain() == b.plain();
}
template <class T> detail::Comparison<T> operator!=(const T &a, const T &b) {
    return a.plain() != b.plain();
}
template <class T> detail::Comparison<T> operator<(const T &a, const T &b) {
    return a.plain() < b.plain();
}
template <class T> detail::Comparison<T> operator<=(const T &a, const T &b) {
    return a.plain() <= b.plain();
}
template <class T> detail::Comparison<T> operator>(const T &a, const T &b) {
    return a.plain() > b.plain();
}
template <class T> detail::Comparison<T> operator>=(const T &a, const T &b) {
    return a.plain() >= b.plain();
}

// How many connections a Leases object may use, besides the one for renewals
struct Limits {
    // For tries and releases. At least 1.
    int connections = 4;
    // For waits. Further names are tried every 0.1 s, and have no place in the server's queue.
    // Default: four, and more while the server uses less than half of max_connections, but not
    // behind a pooler or with a CONNECTION LIMIT.
    std::optional<int> waits = std::nullopt;
};

// How to take a lease. A duration alone is the ttl: leases.run("job", 30s, work)
struct Options {
    static constexpr Duration forever = Duration::max();

    Options() = default;
    template <class Count, class Unit>
    Options(std::chrono::duration<Count, Unit> its_ttl) : ttl(*OptionalDuration(its_ttl)) {}

    // At least one second.
    Duration ttl = std::chrono::seconds(30);
    // How long to wait for the lease. Default: forever for acquire(), not at all for the other
    // calls.
    OptionalDuration wait;
    // No other owner gets the lease until that time after the grant, also after the release.
    OptionalDuration keep;
    // Time for the last step of the work, at most half of the ttl. Default: ttl / 4, at most 2 s.
    OptionalDuration grace;
    // Gets lines about the troubles of this call, from several threads. Default: std::cerr, where
    // the same trouble of many calls shares a line.
    std::function<void(const std::string &)> log;

    // For run(): does the work once in each period of this length, by the clock of the database.
    OptionalDuration once_per;
    // The time zone of the periods, such as Europe/Berlin. Periods over an hour need one.
    std::optional<std::string> zone;
    // Moves the beginning of each period, for example by 3h.
    OptionalDuration start;
    // For run(): does the work once for this key.
    std::optional<std::string> once;
    // How often the work of a period or key may begin.
    int attempts = 1;
};

} // namespace pg_lease

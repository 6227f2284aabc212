// The errors and options of the public API.
#pragma once

#include <chrono>
#include <compare>
#include <concepts>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

namespace pg_lease {

using Duration = std::chrono::microseconds;

// An error from the server or from this library. sqlstate() is empty if no SQLSTATE applies, for
// example after a network failure.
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

// Thrown when a lease has been lost. Stop what it protected, because another process may hold it
// now.
class Lost : public Error {
public:
    explicit Lost(const std::string &message) : Error(message, "LEASE") {}
};

// Thrown by acquire() when the wait times out, or when Leases::stop() cancels it.
class NotAcquired : public Error {
public:
    using Time = std::chrono::system_clock::time_point;

    explicit NotAcquired(const std::string &message, std::optional<Time> end = std::nullopt)
        : Error(message, "55P03"), recovery_end_(end) {}

    // If the wait has ended in the server's recovery period after a failover, returns when that
    // period ends. A web service can then respond with 503 instead of 409.
    std::optional<Time> recovery_end() const { return recovery_end_; }

private:
    std::optional<Time> recovery_end_;
};

// The name of a lease, such as "a", or the names of several to acquire together, such as {"a",
// "b"}.
class Names {
public:
    template <std::convertible_to<std::string> Text> Names(const Text &name) : all_{name} {}
    Names(std::initializer_list<std::string> names) : all_(names) {}
    Names(const std::vector<std::string> &names) : all_(names.begin(), names.end()) {}

    const std::set<std::string> &all() const { return all_; }

private:
    std::set<std::string> all_;
};

// An optional duration in any unit. A value that would overflow, such as seconds::max(), is
// clamped.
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
template <std::same_as<OptionalDuration> T> bool operator==(const T &a, const T &b) {
    return a.plain() == b.plain();
}
template <std::same_as<OptionalDuration> T> auto operator<=>(const T &a, const T &b) {
    return a.plain() <=> b.plain();
}

// How many connections a Leases object may open, in addition to the one for renewals.
struct Limits {
    // The number of connections for attempts, polls and releases. It must be at least 1.
    int connections = 4;
    // The number of connections on which waiters block. Additional waiters poll, and keep their
    // place in the queue. The default is four, and grows while the server uses less than half of
    // max_connections, except under a CONNECTION LIMIT. Behind a pooler or with the hosted script,
    // leave it unset, so that all waiters poll.
    std::optional<int> waits = std::nullopt;
};

// The options of an acquisition. To set only the TTL, pass a duration: leases.run("job", 30s, job).
struct Options {
    static constexpr Duration forever = Duration::max();

    Options() = default;
    template <class Count, class Unit>
    Options(std::chrono::duration<Count, Unit> its_ttl) : ttl(*OptionalDuration(its_ttl)) {}

    // The time to live, at least one second. The library keeps renewing the lease, so the TTL does
    // not have to cover the job. It is how long others wait after a crash.
    Duration ttl = std::chrono::seconds(30);
    // How long to wait for the lease. By default, acquire() waits forever, and the other calls do
    // not wait. For a periodic job that must survive an outage, use schedule().
    OptionalDuration wait;
    // Keeps other owners out for this long after the acquisition, even if you release earlier.
    // It takes effect at the release, so use `once_per` if the limit must survive a crash.
    // Zero is the same as no `keep`.
    OptionalDuration keep;
    // How long your code needs to stop. If renewals fail, the lease counts as lost this long before
    // it expires. The default is a quarter of the TTL, up to 2 s, and the maximum is half of the
    // TTL.
    OptionalDuration grace;
    // Receives the warnings about this call, possibly from other threads. By default they go to
    // std::cerr, where similar warnings of many calls share one line.
    std::function<void(const std::string &)> log;

    // Makes run() run the job once per period of this length, by the database's clock.
    OptionalDuration once_per;
    // The time zone of the periods, such as Europe/Berlin. Periods longer than an hour require it.
    std::optional<std::string> zone;
    // Shifts the start of each period. For example, 3h makes a daily period start at 03:00.
    OptionalDuration start;
    // Makes run() run the job once for this key.
    std::optional<std::string> once;
    // How many times the job may start for one period or key, until it succeeds.
    int attempts = 1;
};

// The options of schedule(). Those without a comment mean the same as in Options.
struct Schedule {
    // A crash or a shutdown during the job uses an attempt too, so allow several if it is safe to
    // repeat the job.
    template <class Count, class Unit>
    Schedule(std::chrono::duration<Count, Unit> period, int attempts_per_period)
        : once_per(*OptionalDuration(period)), attempts(attempts_per_period) {}

    Duration once_per;
    int attempts;
    std::optional<std::string> zone;
    OptionalDuration start;
    // The pause before a failed or lost attempt is retried. The default is a tenth of the period or
    // of `within`, up to five minutes.
    OptionalDuration retry_after;
    // No attempt starts later than this after the start of its period.
    OptionalDuration within;
    Duration ttl = Options().ttl;
    OptionalDuration grace;
    // Receives the warnings, and the errors of the job. By default they go to std::cerr.
    std::function<void(const std::string &)> log;
};

} // namespace pg_lease

// Opens connections with the application's connection string or connect function.
// Invariant: the application's settings override the library's defaults.
#pragma once

#include "response.hpp"

#include <cstdlib>
#include <map>

namespace pg_lease::detail {

using Connect = std::function<PGconn *()>;
using Connection = std::shared_ptr<PGconn>;

// Any thread may call connect(). Source needs no lock, because its only mutable field is atomic.
class Source : public std::enable_shared_from_this<Source> {
public:
    Source(std::string settings, Connect connect_function)
        : settings_(std::move(settings)), connect_(std::move(connect_function)) {}

    struct Result {
        Connection connection; // It is null if connecting failed.
        // If there is a connection too, its host has not claimed to be the primary. Unless it
        // proves to be one, this failure applies.
        Response failure;
    };

    // Connects in a separate thread, so that the caller can time out. libpq's non-blocking API
    // would not do, because it can hang in DNS and does not move on to the next host after a
    // timeout.
    Result connect(std::chrono::seconds timeout, std::chrono::seconds min_timeout, Instant until,
                   const Signal *interrupt) {
        if (connect_) // The function may have no timeout, and may try several hosts.
            until = std::min(until, now() + std::max(3 * timeout, min_timeout));
        timeout = std::max(timeout, min_timeout);
        const auto attempt = std::make_shared<Attempt>();
        const bool is_started = run_detached([attempt, self = shared_from_this(), timeout] {
            Result result = self->connect_blocking(timeout);
            const std::lock_guard guard(attempt->mutex);
            attempt->result = std::move(result);
            attempt->changed.notify_one();
        });
        if (!is_started)
            return {nullptr, unsent("could not start a thread to connect: check the thread limit")};
        std::unique_lock lock(attempt->mutex);
        if (!await(attempt->changed, lock, until, interrupt, [&] { return attempt->result; }))
            return {nullptr, unsent("could not connect in time")};
        return std::move(*attempt->result);
    }

private:
    // Passes the result from the connecting thread to the caller, which may have left by then.
    struct Attempt {
        std::mutex mutex;
        std::condition_variable changed;
        std::optional<Result> result;
    };

    using Settings = std::map<std::string, std::string>;

    Result connect_blocking(std::chrono::seconds timeout) {
        try {
            Result result = connect_ ? connect_once(connect_) : connect_with_settings(timeout);
            if (result.connection)
                has_connected_ = true;
            return result;
        } catch (const std::exception &error) {
            return {nullptr, unsent(error.what())};
        }
    }

    // If no host claims to be the primary, this connects to any, because Pgpool claims to be a
    // standby whenever its first backend is one.
    Result connect_with_settings(std::chrono::seconds timeout) const {
        Settings defaults = defaults_for(timeout);
        Result result = connect_once([&] { return connect_with(defaults); });
        if (result.connection || result.failure.is_permanent() ||
            defaults.erase("target_session_attrs") == 0)
            return result;
        const Connection any(connect_with(defaults), PQfinish);
        return {PQstatus(any.get()) == CONNECTION_OK ? any : nullptr, result.failure};
    }

    Result connect_once(const Connect &connect_function) const {
        const Instant began = now();
        const Connection connection(connect_function(), PQfinish);
        if (PQstatus(connection.get()) == CONNECTION_OK)
            return {connection, {}};
        Response failure = unsent(one_line(PQerrorMessage(connection.get())));
        if (failure.message.contains("timeout expired"))
            failure.message += " (raise connect_timeout to allow more time)";
        if (!has_connected_ && now() - began < max_refusal_delay)
            failure.sqlstate = rejection_sqlstate(connection.get());
        return {nullptr, failure};
    }

    // Returns the library's values for the settings that the application has left open.
    Settings defaults_for(std::chrono::seconds timeout) const {
        // libpq's own message would quote the URI, which can contain a password.
        PQconninfoOption *const parsed = PQconninfoParse(settings_.c_str(), nullptr);
        if (parsed == nullptr && settings_.contains("://"))
            throw Error(
                "invalid connection URI: check its syntax, and percent-encode special characters");
        PQconninfoFree(parsed);
        Settings defaults = {{"fallback_application_name", "pg_lease"},
                             {"client_encoding", "UTF8"},
                             {"connect_timeout", std::to_string(timeout.count())},
                             {"keepalives_idle", std::to_string(keepalive_delay.count())},
                             {"keepalives_interval", std::to_string(keepalive_interval.count())},
                             {"keepalives_count", "3"},
                             {"tcp_user_timeout", std::to_string(tcp_user_timeout.count())}};
        const Settings given = given_settings();
        for (const auto &each : given)
            defaults.erase(each.first);
        if (accepts_any_of_several_hosts(given))
            defaults["target_session_attrs"] = "read-write";
        return defaults;
    }

    // libpq uses the last value of a keyword, so the connection string overrides the defaults.
    PGconn *connect_with(const Settings &defaults) const {
        std::vector<const char *> keywords;
        std::vector<const char *> values;
        for (const auto &[keyword, value] : defaults) {
            keywords.push_back(keyword.c_str());
            values.push_back(value.c_str());
        }
        keywords.insert(keywords.end(), {"dbname", nullptr});
        values.insert(values.end(), {settings_.c_str(), nullptr});
        return PQconnectdbParams(keywords.data(), values.data(), 1);
    }

    // libpq shows its default, "any", like a choice of the application. Such a choice still wins if
    // it is in the connection string or the environment, but in a service file it cannot be seen.
    static bool accepts_any_of_several_hosts(Settings given) {
        return (given["host"] + given["hostaddr"]).contains(',') &&
               given["target_session_attrs"] == "any" &&
               std::getenv("PGTARGETSESSIONATTRS") == nullptr; // NOLINT(concurrency-mt-unsafe)
    }

    // Returns the settings that have a value. libpq reads a service file only when it
    // connects, so this starts a connection whose invalid sslmode fails before any network access.
    Settings given_settings() const {
        const char *const keywords[] = {"dbname", "sslmode", nullptr};
        const char *const values[] = {settings_.c_str(), "invalid", nullptr};
        const Connection refused(PQconnectStartParams(keywords, values, 1), PQfinish);
        const std::shared_ptr<PQconninfoOption> options(PQconninfo(refused.get()), PQconninfoFree);
        Settings given;
        for (const auto *each = options.get(); each != nullptr && each->keyword != nullptr; each++)
            if (each->val != nullptr)
                given.emplace(each->keyword, each->val);
        return given;
    }

    // Returns the SQLSTATE if the role, password or database is wrong. It has to connect again,
    // because libpq reveals the SQLSTATE only in messages of this verbosity.
    static std::string rejection_sqlstate(PGconn *connection) {
        PQsetErrorVerbosity(connection, PQERRORS_SQLSTATE);
        PQreset(connection);
        if (PQconnectionNeedsPassword(connection) != 0)
            return "28P01";
        const std::string reason = one_line(PQerrorMessage(connection));
        for (const char *const sqlstate : {"28P01", "28000", "3D000"})
            if (reason.ends_with(sqlstate))
                return sqlstate;
        return "";
    }

    const std::string settings_;
    const Connect connect_; // If it is set, settings_ is not used.
    std::atomic<bool> has_connected_{false};
};

} // namespace pg_lease::detail

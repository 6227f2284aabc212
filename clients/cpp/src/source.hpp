// Connects with what the application has passed: settings, or a function.
// Invariant: a setting of the application wins over a default of the library.
#pragma once

#include "response.hpp"

#include <map>

namespace pg_lease::detail {

using Connect = std::function<PGconn *()>;
using Connection = std::shared_ptr<PGconn>;

class Source : public std::enable_shared_from_this<Source> {
public:
    Source(std::string settings, Connect connect_with_settings)
        : settings_(std::move(settings)), connect_(std::move(connect_with_settings)) {}

    struct Result {
        Connection connection; // or the failure
        Response failure;
    };

    // Connects in a thread: only the blocking call of libpq goes on to the next host, and a name
    // server may be silent, too.
    Result connect(std::chrono::seconds timeout, std::chrono::seconds min_timeout, Instant until,
                   const Signal *interrupt) {
        if (connect_) // it may lack a time limit, and may try several hosts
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
            return {nullptr, unsent("no thread could be started to connect")};
        std::unique_lock lock(attempt->mutex);
        if (!await(attempt->changed, lock, until, interrupt, [&] { return attempt->result; }))
            return {nullptr, unsent("could not connect in time")};
        return std::move(*attempt->result);
    }

private:
    struct Attempt {
        std::mutex mutex;
        std::condition_variable changed;
        std::optional<Result> result;
    };

    Result connect_blocking(std::chrono::seconds timeout) {
        try {
            const Instant began = now();
            const Connection connection(connect_ ? connect_() : connect_with_settings(timeout),
                                        PQfinish);
            if (PQstatus(connection.get()) == CONNECTION_OK) {
                has_connected_ = true;
                return {connection, {}};
            }
            Response failure = unsent(one_line(PQerrorMessage(connection.get())));
            if (failure.message.find("timeout expired") != std::string::npos)
                failure.message += " (the setting connect_timeout allows more time)";
            if (!has_connected_ && now() - began < 1s) // a server that refuses answers at once
                failure.sqlstate = rejection_sqlstate(connection.get());
            return {nullptr, failure};
        } catch (const std::exception &error) {
            return {nullptr, unsent(error.what())};
        }
    }

    // Of two values for a keyword libpq takes the last one, so the connection string wins.
    PGconn *connect_with_settings(std::chrono::seconds timeout) const {
        // The message of libpq would quote the string, which can have a password.
        PQconninfoOption *const parsed = PQconninfoParse(settings_.c_str(), nullptr);
        if (parsed == nullptr && settings_.find("://") != std::string::npos)
            throw Error("invalid connection URI");
        PQconninfoFree(parsed);
        const std::map<std::string, std::string> defaults = {
            {"fallback_application_name", "pg_lease"},
            {"client_encoding", "UTF8"},
            {"connect_timeout", std::to_string(timeout.count())},
            {"keepalives_idle", "30"},
            {"keepalives_interval", "10"},
            {"keepalives_count", "3"},
            {"tcp_user_timeout", "60000"}};
        const std::set<std::string> given = given_keywords();
        std::vector<const char *> keywords;
        std::vector<const char *> values;
        for (const auto &[keyword, value] : defaults) {
            keywords.push_back(keyword.c_str());
            values.push_back(given.count(keyword) > 0 ? nullptr : value.c_str());
        }
        keywords.insert(keywords.end(), {"dbname", nullptr});
        values.insert(values.end(), {settings_.c_str(), nullptr});
        return PQconnectdbParams(keywords.data(), values.data(), 1);
    }

    // libpq reads the service of a connection string only when it connects. The invalid sslmode
    // ends that before it uses the network.
    std::set<std::string> given_keywords() const {
        const char *const keywords[] = {"dbname", "sslmode", nullptr};
        const char *const values[] = {settings_.c_str(), "invalid", nullptr};
        const Connection refused(PQconnectStartParams(keywords, values, 1), PQfinish);
        const std::shared_ptr<PQconninfoOption> options(PQconninfo(refused.get()), PQconninfoFree);
        std::set<std::string> given;
        for (const auto *each = options.get(); each != nullptr && each->keyword != nullptr; each++)
            if (each->val != nullptr)
                given.insert(each->keyword);
        return given;
    }

    // Returns the SQLSTATE if the role, its password or the database is wrong. Connects once more,
    // because libpq tells an SQLSTATE only in messages of this verbosity.
    static std::string rejection_sqlstate(PGconn *connection) {
        PQsetErrorVerbosity(connection, PQERRORS_SQLSTATE);
        PQreset(connection);
        if (PQconnectionNeedsPassword(connection) != 0)
            return "28P01";
        const std::string reason = one_line(PQerrorMessage(connection));
        for (const char *const sqlstate : {"28P01", "28000", "3D000"})
            if (reason.size() >= 5 && reason.compare(reason.size() - 5, 5, sqlstate) == 0)
                return sqlstate;
        return "";
    }

    const std::string settings_;
    const Connect connect_; // replaces the settings
    std::atomic<bool> has_connected_{false};
};

} // namespace pg_lease::detail

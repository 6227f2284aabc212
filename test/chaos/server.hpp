// Connects to the server under test, and crashes it. The PG* environment variables locate it.
#ifndef LEASE_CHAOS_SERVER_HPP
#define LEASE_CHAOS_SERVER_HPP

#include "timing.hpp"

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <libpq-fe.h>

namespace chaos {

// The result of one statement: rows in text format, or an error.
struct Response {
    std::string sqlstate; // empty on success
    std::string message;  // the error message
    bool lost = false;    // the connection is unusable, and the statement may have taken effect
    std::string tag;      // the command tag, such as "COMMIT"
    std::vector<std::vector<std::optional<std::string>>> rows;

    bool ok() const { return sqlstate.empty(); }
    // Returns a value of the first row, which must exist and not be NULL.
    const std::string &value(std::size_t column = 0) const { return *rows.at(0).at(column); }
};

using Parameters = std::vector<std::string>;

class Session {
public:
    // `options` is a libpq connection string. Throws std::runtime_error if it cannot connect.
    explicit Session(const std::string &options);

    // Waits for at most `response_timeout`.
    Response query(const std::string &sql, const Parameters &parameters = {});
    // Throws std::runtime_error on an error.
    Response query_or_throw(const std::string &sql, const Parameters &parameters = {});

    static constexpr Usec response_timeout = 20 * second;
    static constexpr const char *timeout_message = "no response";

private:
    bool wait_for_result();

    std::unique_ptr<PGconn, void (*)(PGconn *)> connection_;
};

// Gives up after 30 seconds.
Session connect_with_retry(const std::string &options);

// The file behind SharedState (events.hpp), through which the server's clock is set.
std::string shared_file();

// Crashes the server with an immediate shutdown, and restarts it with preload/clock.cpp loaded.
void crash_server();

} // namespace chaos

#endif

// Connection options as in psql, and connecting in the background.
#pragma once

#include "leasectl/text/options.hpp"

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <libpq-fe.h>

namespace leasectl {

struct ConnectionOptions {
    std::optional<std::string> host;
    std::optional<std::string> port;
    std::optional<std::string> user;
    std::optional<std::string> dbname; // or a connection string
    std::optional<std::string> password;
    bool never_ask = false; // -w
    bool ask_first = false; // -W
    bool verbose = false;   // also prints messages that matter only for troubleshooting
    bool quiet = false;     // prints no warnings and notices of the server
};

// Reads -h -p -U -d -w -W. Throws Failure.
ConnectionOptions connection_options(const CommandLine &line);

// Limits the time for connecting to each host, unless the user has set PGCONNECT_TIMEOUT. Call it
// once, at the start.
void default_connect_timeout(Usec timeout);

// The result of a connection attempt. A failed connection contains the error message.
struct Dialed {
    PGconn *connection = nullptr;
    std::string notices; // messages of the server and warnings of libpq, in one line
};

// Connects in a thread. Only the blocking function of libpq tries the next host if one is silent.
// In a thread, a slow name server does not delay renewals.
class Dialing {
public:
    explicit Dialing(const ConnectionOptions &options);
    ~Dialing(); // closes the connection, also if the thread makes it later

    Dialing(const Dialing &) = delete;
    Dialing &operator=(const Dialing &) = delete;

    int fd() const;  // readable when the attempt is over
    Dialed result(); // has no connection before that; the caller owns the connection

private:
    struct Shared;
    std::shared_ptr<Shared> shared_;
};

// Cancels the current statement of a connection and closes it, in the background.
void abandon(PGconn *connection);

// Cancels the current statement of a connection, in the background.
void cancel(PGconn *connection);

// Waits up to a second for the cancel requests. Call it before the process ends: pgbouncer 1.18
// crashes if the sender of a request disconnects while it forwards the request.
void finish_canceling();

} // namespace leasectl

// Connection options as in psql, and connecting in the background.
#pragma once

#include "leasectl/os/timeouts.hpp"
#include "leasectl/text/options.hpp"

#include <memory>
#include <optional>
#include <string>

#include <libpq-fe.h>

namespace leasectl {

struct ConnectionOptions {
    std::optional<std::string> host;
    std::optional<std::string> port;
    std::optional<std::string> user;
    std::optional<std::string> dbname; // or a connection string
    std::optional<std::string> password;
    bool never_ask = false;     // -w
    bool ask_first = false;     // -W
    bool verbose = false;       // also prints messages that matter only for troubleshooting
    bool quiet = false;         // prints no warnings or notices from the server
    bool seeks_primary = false; // there are several hosts, of which leasectl prefers the primary
    bool had_primary = false;   // a host that claims to be the primary has granted a lease
};

// Reads -h -p -U -d -w -W. Call it once, at startup. Throws Failure.
ConnectionOptions connection_options(const CommandLine &line);

// Sets the connect timeout for each host, unless the user has set PGCONNECT_TIMEOUT. Call it once,
// at startup.
void default_connect_timeout(Usec timeout);

// The result of a connection attempt. A failed connection contains the error message.
struct ConnectResult {
    PGconn *connection = nullptr;
    std::string notices;      // the server's notices and libpq's warnings, on one line
    std::string search_error; // why no host of a list was accepted as the primary, or empty
};

// Connects in a background thread, because only libpq's blocking function moves on to the next host
// when one is unresponsive, and because a slow DNS lookup must not delay renewals. The main thread
// calls all methods, and a mutex in Shared protects the result.
class Connector {
public:
    explicit Connector(const ConnectionOptions &options);
    ~Connector(); // closes the connection, even if it is established later

    Connector(const Connector &) = delete;
    Connector &operator=(const Connector &) = delete;

    int fd() const;         // readable when the attempt is over
    ConnectResult result(); // empty until then; the caller owns the connection

private:
    struct Shared;
    std::shared_ptr<Shared> shared_;
};

// Cancels the current statement of a connection and closes it, in the background.
void abandon(PGconn *connection);

// Closes a connection with a TCP reset, so that the kernel does not resend what it still holds.
void reset(PGconn *connection);

// Cancels the current statement of a connection, in the background.
void cancel(PGconn *connection);

// Waits up to a second for the cancel requests. Call it before the process exits: pgbouncer 1.18
// crashes if the sender of a request disconnects while it forwards the request.
void finish_canceling();

} // namespace leasectl

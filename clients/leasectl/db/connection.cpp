#include "leasectl/db/connection.hpp"

#include "leasectl/db/address.hpp"
#include "leasectl/os/background.hpp"
#include "leasectl/os/environment.hpp"
#include "leasectl/text/log.hpp"

#include <atomic>
#include <map>
#include <mutex>
#include <utility>

#include <sys/socket.h>

namespace leasectl {

namespace {

struct Keywords {
    std::vector<const char *> names;
    std::vector<const char *> values;

    void add(const char *name, const std::optional<std::string> &value) {
        if (value)
            add(name, value->c_str());
    }
    void add(const char *name, const char *value) {
        names.push_back(name);
        values.push_back(value);
    }
};

Keywords keywords_of(const ConnectionOptions &options) {
    Keywords keywords;
    // If a keyword occurs twice, the last one counts. So a connection string in dbname overrides
    // these values, but not the encoding after it. These timeouts detect a lost peer within a
    // minute.
    keywords.add("keepalives_idle", "30");
    keywords.add("keepalives_interval", "10");
    keywords.add("keepalives_count", "3");
    keywords.add("tcp_user_timeout", "60000");
    keywords.add("host", options.host);
    keywords.add("port", options.port);
    keywords.add("user", options.user);
    keywords.add("password", options.password);
    keywords.add("dbname", options.dbname);
    keywords.add("fallback_application_name", "leasectl");
    keywords.add("client_encoding", "UTF8");
    return keywords;
}

using Opener = PGconn *(*)(const char *const *, const char *const *, int);

// Calls one of libpq's functions that connect, with one more keyword unless `name` is null.
PGconn *open_with(Opener open, const ConnectionOptions &options, const char *name = nullptr,
                  const char *value = nullptr) {
    Keywords keywords = keywords_of(options);
    keywords.add(name, value);
    keywords.add(nullptr, nullptr);
    return (*open)(keywords.names.data(), keywords.values.data(), 1);
}

// A pooler can report the state of a standby although it sends writes to the primary, so any host
// will do if none claims to be the primary.
ConnectResult connect(const ConnectionOptions &options) {
    // During the attempt, libpq prints the server's notices to `stderr`, like its own warnings.
    const StderrCapture capture;
    const Usec started_at = boot_now();
    ConnectResult result;
    result.connection = open_with(PQconnectdbParams, options);
    // Waiting twice for a dead host would keep a holder from finding the promoted standby in time.
    const bool is_failing_over =
        options.had_primary && boot_now() - started_at >= min_connect_timeout / 2;
    if (PQstatus(result.connection) != CONNECTION_OK && options.seeks_primary && !is_failing_over) {
        result.search_error = without_quoted_passwords(one_line(PQerrorMessage(result.connection)));
        PQfinish(result.connection);
        result.connection = open_with(PQconnectdbParams, options, "target_session_attrs", "any");
    }
    result.notices = one_line(capture.text().c_str());
    return result;
}

// Returns true if libpq would connect to whichever of several hosts responds first. It shows the
// merged options, variables and service file only for a connection, which an invalid sslmode ends
// before any host is contacted.
bool takes_any_host(ConnectionOptions options) {
    options.password = "unused"; // keeps libpq from reading the password file, and warning about it
    PGconn *connection = open_with(PQconnectStartParams, options, "sslmode", "invalid");
    PQconninfoOption *settings = PQconninfo(connection);
    std::map<std::string, std::string> values;
    for (const PQconninfoOption *each = settings; each && each->keyword; each++)
        if (each->val != nullptr)
            values[each->keyword] = each->val;
    PQconninfoFree(settings);
    PQfinish(connection);
    return values["target_session_attrs"] == "any" &&
           (values["host"] + values["hostaddr"]).contains(',');
}

void send_cancel(PGcancel *handle) {
    if (handle == nullptr)
        return;
    char error[256];
    PQcancel(handle, error, sizeof error); // no caller depends on its success
    PQfreeCancel(handle);
}

std::atomic<int> pending_cancels{0};

// Like run_in_background(), for work that finish_canceling() waits for.
bool cancel_in_background(std::function<void()> work) {
    pending_cancels++;
    const bool started = run_in_background([work = std::move(work)] {
        work();
        pending_cancels--;
    });
    if (!started)
        pending_cancels--;
    return started;
}

} // namespace

ConnectionOptions connection_options(const CommandLine &line) {
    ConnectionOptions options;
    options.host = line.text("host");
    options.port = line.text("port");
    options.user = line.text("username");
    options.dbname = line.text("dbname");
    options.never_ask = line.has("no-password");
    options.ask_first = line.has("password");
    check_address(options);
    // A variable has the lowest precedence, so even an "any" that the user has chosen stays.
    options.seeks_primary = takes_any_host(options);
    if (options.seeks_primary)
        default_variable("PGTARGETSESSIONATTRS", "read-write");
    return options;
}

void default_connect_timeout(Usec timeout) {
    default_variable("PGCONNECT_TIMEOUT", std::to_string((timeout + second - 1) / second));
}

struct Connector::Shared {
    std::mutex mutex;
    ConnectResult unclaimed;
    bool abandoned = false;
    Event ready;

    void finish(const ConnectResult &result) {
        const std::lock_guard<std::mutex> guard(mutex);
        if (abandoned) {
            PQfinish(result.connection);
            return;
        }
        unclaimed = result;
        ready.set();
    }
};

Connector::Connector(const ConnectionOptions &options) : shared_(std::make_shared<Shared>()) {
    if (!run_in_background([shared = shared_, options] { shared->finish(connect(options)); }))
        shared_->finish(connect(options));
}

Connector::~Connector() {
    const std::lock_guard<std::mutex> guard(shared_->mutex);
    shared_->abandoned = true;
    if (shared_->unclaimed.connection != nullptr)
        PQfinish(shared_->unclaimed.connection);
}

int Connector::fd() const {
    return shared_->ready.fd();
}

ConnectResult Connector::result() {
    const std::lock_guard<std::mutex> guard(shared_->mutex);
    return std::exchange(shared_->unclaimed, ConnectResult());
}

void abandon(PGconn *connection) {
    const bool started = cancel_in_background([connection] {
        send_cancel(PQgetCancel(connection));
        PQfinish(connection);
    });
    if (!started)
        PQfinish(connection);
}

void reset(PGconn *connection) {
    const linger no_linger = {.l_onoff = 1, .l_linger = 0};
    setsockopt(PQsocket(connection), SOL_SOCKET, SO_LINGER, &no_linger, sizeof no_linger);
    PQfinish(connection);
}

void cancel(PGconn *connection) {
    PGcancel *handle = PQgetCancel(connection);
    if (handle != nullptr && !cancel_in_background([handle] { send_cancel(handle); }))
        PQfreeCancel(handle);
}

void finish_canceling() {
    const Usec until = boot_now() + exit_timeout;
    while (pending_cancels > 0 && boot_now() < until)
        poll(nullptr, 0, 1);
}

} // namespace leasectl

#include "leasectl/db/connection.hpp"

#include "leasectl/db/address.hpp"
#include "leasectl/os/background.hpp"
#include "leasectl/os/environment.hpp"
#include "leasectl/text/log.hpp"

#include <atomic>
#include <mutex>
#include <utility>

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

Dialed connect(const ConnectionOptions &options) {
    // During the attempt, libpq prints notices of the server to `stderr`, like its own warnings.
    const Overheard overheard;
    Keywords keywords;
    // If a keyword occurs twice, the last one counts. So a connection string in dbname overrides
    // these values, but not the encoding after it. These limits detect a lost peer within a minute.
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
    keywords.add(nullptr, nullptr);
    PGconn *made = PQconnectdbParams(keywords.names.data(), keywords.values.data(), 1);
    return {made, one_line(overheard.text().c_str())};
}

void send_cancel(PGcancel *ticket) {
    if (ticket == nullptr)
        return;
    char error[256];
    PQcancel(ticket, error, sizeof error); // no caller depends on its success
    PQfreeCancel(ticket);
}

std::atomic<int> cancels_under_way{0};

// Like run_in_background(), for work that finish_canceling() waits for.
bool cancel_in_background(std::function<void()> work) {
    cancels_under_way++;
    const bool started = run_in_background([work = std::move(work)] {
        work();
        cancels_under_way--;
    });
    if (!started)
        cancels_under_way--;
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
    return options;
}

void default_connect_timeout(Usec timeout) {
    default_variable("PGCONNECT_TIMEOUT", std::to_string((timeout + second - 1) / second));
}

struct Dialing::Shared {
    std::mutex mutex;
    Dialed dialed;
    bool given_up = false;
    Event ready;

    void finish(const Dialed &made) {
        const std::lock_guard<std::mutex> guard(mutex);
        if (given_up) {
            PQfinish(made.connection);
            return;
        }
        dialed = made;
        ready.set();
    }
};

Dialing::Dialing(const ConnectionOptions &options) : shared_(std::make_shared<Shared>()) {
    if (!run_in_background([shared = shared_, options] { shared->finish(connect(options)); }))
        shared_->finish(connect(options));
}

Dialing::~Dialing() {
    const std::lock_guard<std::mutex> guard(shared_->mutex);
    shared_->given_up = true;
    if (shared_->dialed.connection != nullptr)
        PQfinish(shared_->dialed.connection);
}

int Dialing::fd() const {
    return shared_->ready.fd();
}

Dialed Dialing::result() {
    const std::lock_guard<std::mutex> guard(shared_->mutex);
    return std::exchange(shared_->dialed, Dialed());
}

void abandon(PGconn *connection) {
    const bool started = cancel_in_background([connection] {
        send_cancel(PQgetCancel(connection));
        PQfinish(connection);
    });
    if (!started)
        PQfinish(connection);
}

void cancel(PGconn *connection) {
    PGcancel *ticket = PQgetCancel(connection);
    if (ticket != nullptr && !cancel_in_background([ticket] { send_cancel(ticket); }))
        PQfreeCancel(ticket);
}

void finish_canceling() {
    const Usec until = boot_now() + second;
    while (cancels_under_way > 0 && boot_now() < until)
        poll(nullptr, 0, 1);
}

} // namespace leasectl

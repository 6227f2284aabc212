#include "leasectl/db/session.hpp"

#include "leasectl/db/address.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <iterator>
#include <sstream>
#include <system_error>
#include <utility>

#include <netdb.h>
#include <sys/socket.h>

namespace leasectl {

namespace {

std::string schema_query(const PGconn *connection, bool with_port) {
    const char *encoding = PQparameterStatus(connection, "server_encoding");
    std::string columns = "i.*";
    if (with_port)
        columns += std::string(", ") + sql::client_port_column;
    if (encoding != nullptr && std::string(encoding) == "SQL_ASCII")
        columns += std::string(", ") + sql::raw_encoding_column;
    return "SELECT " + columns + " FROM (" + sql::describe_installation + ") AS i";
}

// Returns no value for a Unix-domain socket, like inet_client_port().
Value local_port(const PGconn *connection) {
    sockaddr_storage storage = {};
    auto *address = reinterpret_cast<sockaddr *>(&storage);
    socklen_t size = sizeof storage;
    char port[sizeof "65535"];
    if (getsockname(PQsocket(connection), address, &size) != 0 || address->sa_family == AF_UNIX ||
        getnameinfo(address, size, nullptr, 0, port, sizeof port, NI_NUMERICSERV) != 0)
        return std::nullopt;
    return port;
}

constexpr const char *read_only_transaction = "25006";
constexpr const char *undefined_function = "42883";
constexpr const char *undefined_table = "42P01";

// A server process keeps the library that it has loaded, so it lacks the functions of an update.
constexpr const char *how_to_reload_library =
    "The server process has loaded an older library: reconnect the pooler's server connections "
    "(RECONNECT in PgBouncer), or restart the server if it preloads lease.";

// Prints warnings (for example about a late release) and notices (for example the processes that a
// break waits for). A role can have settings that add LOG and DEBUG messages. They need --verbose.
// The notice of a recovery period is left out, because leasectl run reports that period itself.
void log_notice(const ConnectionOptions &options, const PGresult *result, const Notice &notice) {
    const char *severity = PQresultErrorField(result, PG_DIAG_SEVERITY_NONLOCALIZED);
    const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
    const std::string kind = severity != nullptr ? severity : "NOTICE";
    const bool matters = kind == "WARNING" || kind == "NOTICE" || kind == "INFO";
    const bool is_recovery = kind == "NOTICE" && notice.sqlstate == not_in_prerequisite_state;
    if (options.quiet || is_recovery || (!matters && !options.verbose))
        return;
    std::string line = notice.message;
    if (kind == "WARNING")
        line = "warning: " + line;
    if (detail != nullptr)
        line += ": " + one_line(detail);
    say(line);
}

std::vector<Record> read_rows(const PGresult *result) {
    const auto columns = std::make_shared<std::vector<std::string>>();
    for (int j = 0; j < PQnfields(result); j++)
        columns->emplace_back(PQfname(result, j));
    std::vector<Record> rows;
    for (int i = 0; i < PQntuples(result); i++) {
        Row row(columns->size());
        for (int j = 0; j < PQnfields(result); j++)
            if (!PQgetisnull(result, i, j))
                row[static_cast<std::size_t>(j)].emplace(
                    PQgetvalue(result, i, j), static_cast<std::size_t>(PQgetlength(result, i, j)));
        rows.emplace_back(columns, std::move(row));
    }
    return rows;
}

Response read_result(const PGresult *result) {
    Response response;
    const ExecStatusType status = PQresultStatus(result);
    response.ok = status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK;
    if (!response.ok) {
        const char *sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
        const char *message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
        const char *detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
        response.sqlstate = sqlstate != nullptr ? sqlstate : "";
        response.error = one_line(message != nullptr ? message : PQresultErrorMessage(result));
        if (detail != nullptr)
            response.error += ": " + one_line(detail);
        response.hint = one_line(PQresultErrorField(result, PG_DIAG_MESSAGE_HINT));
        // Unlike the message, the name of the server's routine is not translated.
        if (one_line(PQresultErrorField(result, PG_DIAG_SOURCE_FUNCTION)) ==
            "load_external_function")
            response.hint = how_to_reload_library;
    }
    response.rows = read_rows(result);
    return response;
}

std::set<std::string> read_words(const std::string &text) {
    std::istringstream words(text);
    return {std::istream_iterator<std::string>(words), {}};
}

} // namespace

Session::Session(const ConnectionOptions &options, Usec timeout, bool needs_functions)
    : options_(options), timeout_(timeout), needs_functions_(needs_functions) {}

void Session::on_notice(void *session, const PGresult *notice) {
    auto *self = static_cast<Session *>(session);
    const char *sqlstate = PQresultErrorField(notice, PG_DIAG_SQLSTATE);
    self->notices_.push_back({sqlstate != nullptr ? sqlstate : "",
                              one_line(PQresultErrorField(notice, PG_DIAG_MESSAGE_PRIMARY))});
    if (!self->statement_.is_quiet)
        log_notice(self->options_, notice, self->notices_.back());
}

bool Session::is_standby() const {
    const char *value = PQparameterStatus(connection_, "in_hot_standby");
    return value != nullptr && std::string(value) == "on";
}

void Session::open() {
    close();
    statement_ = {};
    wants_password_ = false;
    has_connected_ = false;
    state_ = State::opening;
    try {
        connector_.emplace(options_);
    } catch (const std::system_error &error) { // reported like any other failed connection
        connect_error_ = error.what();
        deadline_ = boot_now();
    }
}

void Session::close() {
    connector_.reset();
    if (connection_ != nullptr) {
        if (state_ == State::idle || PQstatus(connection_) != CONNECTION_OK)
            PQfinish(connection_);
        else if (state_ == State::busy && statement_.is_attempt)
            reset_attempt();
        else
            abandon(connection_);
    }
    connection_ = nullptr;
    has_pending_ = false;
    connect_error_.clear();
    broken_ = false;
    is_committing_ = false;
    deadline_ = never;
    state_ = State::closed;
}

// After an ordinary close, the kernel would keep resending the attempt, which could then acquire
// the lease after the run has released it. Other statements, such as a release, should still
// arrive.
void Session::reset_attempt() {
    cancel(connection_);
    if (is_pooled()) // a pooler ignores the cancel request of a client that has gone
        finish_canceling();
    reset(connection_);
}

void Session::take_over(Session &other) {
    close();
    connection_ = std::exchange(other.connection_, nullptr);
    backend_ = other.backend_;
    search_error_ = other.search_error_;
    has_connected_ = true;
    flushed_ = true;
    state_ = State::idle;
    PQsetNoticeReceiver(connection_, on_notice, this);
    other.close();
}

void Session::cancel_request() {
    if (connection_ != nullptr && state_ == State::busy)
        cancel(connection_);
}

void Session::send(const Statement &statement, Usec deadline) {
    std::string qualified = statement.sql;
    for (std::size_t at = 0; (at = qualified.find("@.", at)) != std::string::npos;
         at += backend_.schema.size())
        qualified.replace(at, 1, backend_.schema);
    statement_ = statement;
    transmit(qualified, statement.parameters, deadline, statement.commit);
    state_ = State::busy;
}

void Session::transmit(const std::string &sql, const std::vector<Value> &parameters, Usec deadline,
                       Commit commit) {
    std::vector<const char *> values;
    values.reserve(parameters.size());
    for (const Value &each : parameters)
        values.push_back(each ? each->c_str() : nullptr);
    has_pending_ = false;
    pending_ = Response();
    notices_.clear();
    sent_at_ = boot_now();
    deadline_ = deadline;
    // In a pipeline, the server commits only when the client synchronizes.
    if (commit == Commit::after_next)
        PQenterPipelineMode(connection_);
    // The next advance() reports a failure.
    broken_ = PQsendQueryParams(connection_, sql.c_str(), static_cast<int>(values.size()), nullptr,
                                values.data(), nullptr, nullptr, 0) == 0;
    if (commit == Commit::after_next)
        broken_ = broken_ || PQsendFlushRequest(connection_) == 0;
    else if (PQpipelineStatus(connection_) != PQ_PIPELINE_OFF)
        synchronize();
    flushed_ = broken_ || PQflush(connection_) == 0;
}

std::optional<Response> Session::advance() {
    if (state_ == State::closed)
        return std::nullopt;
    if (connector_) {
        const ConnectResult result = connector_->result();
        if (result.connection == nullptr)
            return std::nullopt;
        connector_.reset();
        return handle_connected(result);
    }
    if (!connect_error_.empty())
        return connection_lost();
    if (!flushed_)
        flushed_ = PQflush(connection_) == 0;
    if (broken_ || PQconsumeInput(connection_) == 0 || PQstatus(connection_) != CONNECTION_OK)
        return connection_lost();
    std::optional<Response> response = collect();
    if (!response)
        return boot_now() < deadline_ ? std::nullopt : std::optional<Response>(timed_out());
    deadline_ = never;
    if (state_ == State::opening)
        return handle_schema(*response);
    explain_missing(*response);
    if (response->sqlstate == read_only_transaction && !search_error_.empty())
        response->error += "; no host is the primary: " + search_error_;
    if (response->sqlstate.starts_with("57P")) { // the server has ended the session
        response->disconnected = true;
        close();
    }
    return response;
}

std::optional<Response> Session::handle_connected(const ConnectResult &result) {
    connection_ = result.connection;
    if (PQstatus(connection_) != CONNECTION_OK) {
        wants_password_ = PQconnectionNeedsPassword(connection_) == 1 && !options_.never_ask &&
                          !options_.password;
        Response failure = connection_lost();
        failure.error = without_quoted_passwords(failure.error);
        if (!result.notices.empty()) // for example about a password file that other users may read
            failure.error += "; " + result.notices;
        return failure;
    }
    has_connected_ = true;
    search_error_ = result.search_error;
    if (options_.verbose && !result.notices.empty())
        say(result.notices);
    PQsetnonblocking(connection_, 1);
    PQsetNoticeReceiver(connection_, on_notice, this);
    request_schema();
    return std::nullopt;
}

void Session::request_schema() {
    transmit(schema_query(connection_, may_read_port_), {}, boot_now() + timeout_,
             Commit::immediate);
}

std::optional<Response> Session::handle_schema(const Response &schema) {
    if (schema.sqlstate == insufficient_privilege && may_read_port_) {
        may_read_port_ = false;
        request_schema();
        return std::nullopt;
    }
    Response failure = schema;
    if (schema.ok && (!schema.rows.empty() || !needs_functions_)) {
        if (!schema.rows.empty()) {
            const Record &found = schema.rows[0];
            backend_.schema = *found["schema"];
            // A pooler does not tell its clients the process ID of the server. A TCP proxy does,
            // but connects to the server from a port of its own.
            const Value port = may_read_port_ ? found["port"] : Value();
            backend_.is_pooled = *found["pid"] != std::to_string(PQbackendPID(connection_));
            backend_.is_proxied = backend_.is_pooled || port != local_port(connection_);
            backend_.is_extension = found["is_extension"] == "t";
            backend_.functions = read_words(found["functions"].value_or(""));
            backend_.denied = read_words(found["denied"].value_or(""));
            backend_.opened_at = *found["opened_at"];
        }
        state_ = State::idle;
        return std::nullopt;
    }
    if (schema.ok) {
        failure = Response();
        failure.sqlstate = "42704"; // undefined_object
        failure.error = "the extension lease is not installed in database " +
                        quoted(PQdb(connection_)) + ": " + how_to_install;
    }
    state_ = State::idle;
    close();
    failure.disconnected = true;
    failure.ok = false;
    return failure;
}

// Names the function or view that the database lacks, and what the user can do about it.
void Session::explain_missing(Response &response) const {
    const bool is_function = response.sqlstate == undefined_function;
    if (!is_function && response.sqlstate != undefined_table)
        return;
    const std::string &sql = statement_.sql;
    for (std::size_t at = 0; (at = sql.find("@.", at)) != std::string::npos;) {
        at += 2;
        const std::size_t end = sql.find_first_not_of("abcdefghijklmnopqrstuvwxyz_", at);
        const std::string name = sql.substr(at, end - at);
        const bool is_call = end != std::string::npos && sql[end] == '(';
        if (is_call != is_function || has(name))
            continue;
        const std::string lack = (is_function ? " has no function " : " has no view ") + name;
        response.hint.clear();
        response.error = backend_.is_extension ? "the extension lease of this database" + lack +
                                                     ": run ALTER EXTENSION lease UPDATE"
                                               : "schema " + backend_.schema + lack +
                                                     ": run the current lease-hosted-plain.sql";
        return;
    }
}

// Returns the response when libpq reports that no more results follow.
std::optional<Response> Session::collect() {
    while (PQisBusy(connection_) == 0) {
        PGresult *result = PQgetResult(connection_);
        const bool is_synchronized = PQresultStatus(result) == PGRES_PIPELINE_SYNC;
        if (result != nullptr && !is_synchronized) {
            if (!has_pending_ || pending_.ok)
                pending_ = read_result(result);
            has_pending_ = true;
            PQclear(result);
            continue;
        }
        PQclear(result);
        if (!has_pending_)
            return std::nullopt; // no statement was sent
        if (PQstatus(connection_) != CONNECTION_OK || is_complete(is_synchronized))
            return finish();
    }
    return std::nullopt;
}

Response Session::finish() {
    has_pending_ = false;
    if (broken_ || PQstatus(connection_) != CONNECTION_OK)
        return connection_lost();
    if (state_ == State::busy)
        state_ = State::idle;
    return std::move(pending_);
}

// Returns false if results of the same transaction follow. An error ends the transaction
// immediately.
bool Session::is_complete(bool is_synchronized) {
    if (is_synchronized) {
        is_committing_ = false;
        PQexitPipelineMode(connection_);
    } else if (!is_committing_ && !pending_.ok &&
               PQpipelineStatus(connection_) != PQ_PIPELINE_OFF) {
        synchronize();
    }
    return broken_ || !is_committing_;
}

void Session::synchronize() {
    is_committing_ = true;
    broken_ = broken_ || PQpipelineSync(connection_) == 0;
}

Response Session::give_up(const std::string &reason) {
    Response response;
    response.disconnected = true;
    response.error = reason;
    close();
    return response;
}

Response Session::timed_out() {
    const Usec timed_out_after = boot_now() - sent_at_;
    Response response =
        give_up("the server did not respond within " + format_duration(timed_out_after));
    response.timed_out_after = timed_out_after;
    return response;
}

Response Session::connection_lost() {
    Response response;
    response.disconnected = true;
    if (has_pending_ && !pending_.error.empty())
        response.error = pending_.error;
    else
        response.error =
            one_line(connection_ ? PQerrorMessage(connection_) : connect_error_.c_str());
    state_ = State::idle; // nothing to cancel
    close();
    return response;
}

pollfd Session::poll_fd() const {
    if (connector_)
        return {connector_->fd(), POLLIN, 0};
    if (connection_ == nullptr)
        return {-1, 0, 0};
    return {PQsocket(connection_), static_cast<short>(flushed_ ? POLLIN : POLLIN | POLLOUT), 0};
}

} // namespace leasectl

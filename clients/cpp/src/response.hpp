// Sends statements with libpq, and reads their responses within a deadline.
#pragma once

#include "signal.hpp"
#include "statements.hpp"

#include <libpq-fe.h>
#include <locale>
#include <sstream>

namespace pg_lease::detail {

inline std::string one_line(const char *message) {
    std::string line;
    std::istringstream words(message != nullptr ? message : "");
    for (std::string word; words >> word;)
        line += (line.empty() ? "" : " ") + word;
    return line;
}

inline Duration read_seconds(const std::string &value) {
    std::istringstream text(value);
    text.imbue(std::locale::classic());
    double seconds = 0;
    text >> seconds;
    return std::chrono::ceil<Duration>(std::chrono::duration<double>(seconds));
}

// The outcome of a statement. The library passes failures around as values, and throws only when
// one reaches the application.
struct Response {
    enum class Kind {
        ok,
        error,
        missing, // The connection broke, or the wait timed out or was interrupted.
        unsent,  // Connecting failed, or preparing the statement was interrupted.
        no_slot, // Other calls were using all connections.
    };
    Kind kind = Kind::ok;
    std::string value; // This is the first cell, or empty for NULL or no row.
    std::string message;
    std::string sqlstate;
    std::vector<std::string> cells = {}; // These are all values, row by row.
    Instant sent = 0s;
    std::shared_ptr<const Server> server = nullptr; // This describes the server that responded.
    Instant recovery_end = 0s; // It is zero unless an attempt came in a recovery period.
    int position = 0;          // It is zero unless a poll has kept a place in the queue.
    std::vector<std::string> columns = {};

    // Returns the value of that column in the first row, which is empty for NULL.
    const std::string &field(std::string_view column) const {
        const auto found = std::ranges::find(columns, column);
        if (found == columns.end())
            throw Error("the response lacks the column " + std::string(column));
        return cells.at(static_cast<std::size_t>(found - columns.begin()));
    }

    bool is_ok() const { return kind == Kind::ok; }
    bool is_missing() const { return kind == Kind::missing; }
    bool is_true() const { return is_ok() && value == "t"; }
    bool is_locked() const { return sqlstate == "55P03"; }
    // Returns whether a retry would fail in the same way, for example for lack of a privilege.
    // Classes 28 and 3D occur only before the first successful connection.
    bool is_permanent() const { return has_sqlstate({"22", "42", "0A", "28", "3D"}); }
    // Returns whether the statement failed but may have taken effect. Most errors can be raised
    // after the commit, so only the listed ones rule that out.
    bool is_in_doubt() const {
        return is_missing() || (kind == Kind::error && !has_sqlstate({"22", "42", "0A", "25006",
                                                                      "40001", "40P01", "55P03"}));
    }
    const Response &or_throw() const {
        if (!is_ok())
            throw Error(message, sqlstate);
        return *this;
    }
    bool has_sqlstate(std::initializer_list<const char *> starts) const {
        return std::ranges::any_of(
            starts, [this](const char *start) { return sqlstate.starts_with(start); });
    }
};

inline Response no_response(const std::string &reason) {
    return {Response::Kind::missing, "", reason, ""};
}

inline Response unsent(const std::string &reason, const std::string &sqlstate = "") {
    return {Response::Kind::unsent, "", reason, sqlstate};
}

inline Response locked(const std::string &reason) {
    return {Response::Kind::error, "", reason, "55P03"};
}

inline Response read_result(const PGresult *result) {
    const ExecStatusType status = PQresultStatus(result);
    if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) {
        Response response;
        for (int column = 0; column < PQnfields(result); column++)
            response.columns.emplace_back(PQfname(result, column));
        for (int row = 0; row < PQntuples(result); row++)
            for (int column = 0; column < PQnfields(result); column++)
                response.cells.emplace_back(PQgetvalue(result, row, column));
        response.value = response.cells.empty() ? "" : response.cells[0];
        return response;
    }
    const char *const sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
    const char *const primary = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
    const char *const detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
    std::string message = one_line(primary != nullptr ? primary : PQresultErrorMessage(result));
    if (detail != nullptr)
        message += ": " + one_line(detail);
    if (const char *const hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT))
        message += (detail != nullptr ? " " : ": ") + one_line(hint);
    return {Response::Kind::error, "", message, sqlstate != nullptr ? sqlstate : ""};
}

inline void reject_zero_byte(const std::string &text) {
    if (text.contains('\0'))
        throw Error("a string for PostgreSQL must not contain a zero byte", "22021");
}

inline std::vector<const char *> pointers(const Values &values) {
    std::vector<const char *> texts;
    texts.reserve(values.size());
    for (const auto &value : values) {
        if (value)
            reject_zero_byte(*value);
        texts.push_back(value ? value->c_str() : nullptr);
    }
    return texts;
}

inline bool is_busy(const PGconn *connection) {
    return PQtransactionStatus(connection) == PQTRANS_ACTIVE;
}

// Sends the rest of a statement that did not fit into the buffer of the socket.
inline bool flush(PGconn *connection, Instant until) {
    while (PQflush(connection) > 0) {
        if (now() >= until)
            return false;
        pollfd fd = {PQsocket(connection), POLLOUT, 0};
        poll(&fd, 1, static_cast<int>(send_poll_interval.count()));
    }
    return true;
}

// Waits for the response to a statement. After a timeout or interrupt, the connection is still
// busy.
inline Response collect(PGconn *connection, Instant until, const Signal *interrupt) {
    for (Response response;;) {
        while (PQisBusy(connection) != 0) {
            if (!flush(connection, until) || !wait_for(PQsocket(connection), until, interrupt))
                return no_response("the server did not answer in time");
            if (PQconsumeInput(connection) == 0)
                return no_response(one_line(PQerrorMessage(connection)));
        }
        PGresult *const result = PQgetResult(connection);
        if (result == nullptr) // Class 57P means that the server has terminated the session.
            return PQstatus(connection) != CONNECTION_OK || response.has_sqlstate({"57P"})
                       ? no_response(response.message)
                       : response;
        if (response.is_ok())
            response = read_result(result);
        PQclear(result);
    }
}

// Calls `send`, which wraps one of libpq's PQsend functions, and waits for the response.
template <class Send>
Response round_trip(PGconn *connection, Instant until, const Signal *interrupt, const Send &send) {
    const Instant sent = now();
    if (send() == 0)
        return no_response(one_line(PQerrorMessage(connection)));
    Response response = collect(connection, until, interrupt);
    response.sent = sent;
    return response;
}

inline Response send_query(PGconn *connection, const std::string &sql, const Values &values,
                           Instant until, const Signal *interrupt) {
    return round_trip(connection, until, interrupt, [&] {
        return PQsendQueryParams(connection, sql.c_str(), static_cast<int>(values.size()), nullptr,
                                 pointers(values).data(), nullptr, nullptr, 0);
    });
}

} // namespace pg_lease::detail

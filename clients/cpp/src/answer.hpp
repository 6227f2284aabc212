// Sends statements with libpq, and reads their answers within a time limit.
#pragma once

#include "signal.hpp"
#include "statements.hpp"

#include <libpq-fe.h>
#include <sstream>

namespace pg_lease::detail {

inline std::string one_line(const char *message) {
    std::string line;
    std::istringstream words(message != nullptr ? message : "");
    for (std::string word; words >> word;)
        line += (line.empty() ? "" : " ") + word;
    return line;
}

struct Answer {
    enum class Kind {
        result,
        refusal,
        none,    // the connection is lost, or the wait was interrupted
        unsent,  // no connection could be made
        no_turn, // other calls have occupied all connections
    };
    Kind kind = Kind::result;
    std::string value; // empty: NULL or no row
    std::string message;
    std::string sqlstate;
    std::vector<std::string> cells = {}; // all values, row by row
    Instant sent = 0s;
    std::shared_ptr<const Server> server = nullptr; // as the session has found it

    bool is_result() const { return kind == Kind::result; }
    bool is_true() const { return is_result() && value == "t"; }
    // Returns whether the same request would fail again, for example without a privilege. Only the
    // first connection can be refused with 28 or 3D.
    bool is_final() const { return has_sqlstate({"22", "42", "0A", "28", "3D"}); }
    // Returns whether the statement has failed, but may have changed something. Most errors can
    // follow a commit.
    bool is_in_doubt() const {
        return kind == Kind::none ||
               (kind == Kind::refusal &&
                !has_sqlstate({"22", "42", "0A", "25006", "40001", "40P01", "55P03"}));
    }
    const Answer &or_throw() const {
        if (!is_result())
            throw Error(message, sqlstate);
        return *this;
    }
    bool has_sqlstate(std::initializer_list<const char *> starts) const {
        return std::any_of(starts.begin(), starts.end(),
                           [this](const char *start) { return sqlstate.rfind(start, 0) == 0; });
    }
};

inline Answer no_answer(const std::string &why) {
    return {Answer::Kind::none, "", why, ""};
}

inline Answer unsent(const std::string &why, const std::string &sqlstate = "") {
    return {Answer::Kind::unsent, "", why, sqlstate};
}

inline Answer locked(const std::string &why) {
    return {Answer::Kind::refusal, "", why, "55P03"};
}

inline Answer read_result(const PGresult *result) {
    const ExecStatusType status = PQresultStatus(result);
    if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) {
        Answer answer;
        for (int row = 0; row < PQntuples(result); row++)
            for (int column = 0; column < PQnfields(result); column++)
                answer.cells.emplace_back(PQgetvalue(result, row, column));
        answer.value = answer.cells.empty() ? "" : answer.cells[0];
        return answer;
    }
    const char *const sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
    const char *const primary = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
    const char *const detail = PQresultErrorField(result, PG_DIAG_MESSAGE_DETAIL);
    std::string message = one_line(primary != nullptr ? primary : PQresultErrorMessage(result));
    if (detail != nullptr)
        message += ": " + one_line(detail);
    if (const char *const hint = PQresultErrorField(result, PG_DIAG_MESSAGE_HINT))
        message += (detail != nullptr ? " " : ": ") + one_line(hint);
    return {Answer::Kind::refusal, "", message, sqlstate != nullptr ? sqlstate : ""};
}

inline void refuse_zero_byte(const std::string &text) {
    if (text.find('\0') != std::string::npos)
        throw Error("a text for the database must not contain a zero byte", "22021");
}

inline std::vector<const char *> pointers(const Values &values) {
    std::vector<const char *> texts;
    texts.reserve(values.size());
    for (const auto &value : values) {
        if (value)
            refuse_zero_byte(*value);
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
        poll(&fd, 1, 20);
    }
    return true;
}

// Waits for the answer to a statement. If the wait ends first, the connection is still busy.
inline Answer collect(PGconn *connection, Instant until, const Signal *interrupt) {
    for (Answer answer;;) {
        while (PQisBusy(connection) != 0) {
            if (!flush(connection, until) || !wait_for(PQsocket(connection), until, interrupt))
                return no_answer("the server did not answer in time");
            if (PQconsumeInput(connection) == 0)
                return no_answer(one_line(PQerrorMessage(connection)));
        }
        PGresult *const result = PQgetResult(connection);
        if (result == nullptr) // 57P: the server shuts down, or has ended the session
            return PQstatus(connection) != CONNECTION_OK || answer.has_sqlstate({"57P"})
                       ? no_answer(answer.message)
                       : answer;
        if (answer.is_result())
            answer = read_result(result);
        PQclear(result);
    }
}

// Calls `send`, which is one of libpq's PQsend functions, and waits for the answer.
template <class Send>
Answer round_trip(PGconn *connection, Instant until, const Signal *interrupt, const Send &send) {
    const Instant sent = now();
    if (send() == 0)
        return no_answer(one_line(PQerrorMessage(connection)));
    Answer answer = collect(connection, until, interrupt);
    answer.sent = sent;
    return answer;
}

inline Answer request(PGconn *connection, const std::string &sql, const Values &values,
                      Instant until, const Signal *interrupt) {
    return round_trip(connection, until, interrupt, [&] {
        return PQsendQueryParams(connection, sql.c_str(), static_cast<int>(values.size()), nullptr,
                                 pointers(values).data(), nullptr, nullptr, 0);
    });
}

} // namespace pg_lease::detail

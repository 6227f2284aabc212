// Sends the statements of a lease over a connection of the application.
// Invariant: an answer that shows the end of the tenure, or leaves it open, is a loss.
#pragma once

#include "cancel.hpp"
#include "tenure.hpp"

#include <sys/socket.h>

namespace pg_lease::detail {

// Returns whether the next statement would be a transaction by itself.
inline bool is_in_autocommit(const PGconn *connection) {
#ifdef LIBPQ_HAS_PIPELINING
    if (PQpipelineStatus(connection) != PQ_PIPELINE_OFF)
        return false;
#endif
    return PQtransactionStatus(connection) == PQTRANS_IDLE;
}

// Throws the error of an answer.
inline Answer checked(Tenure &tenure, const Answer &answer, const std::string &about_role) {
    if (answer.sqlstate == "LEASE")
        tenure.lose(answer.message + about_role);
    if (!answer.is_result())
        tenure.check();
    return answer.or_throw();
}

inline Answer execute(Tenure &tenure, PGconn *connection, const char *sql, const Values &values) {
    tenure.check();
    const std::unique_ptr<PGresult, void (*)(PGresult *)> result(
        PQexecParams(connection, qualified(sql, tenure.claim.server->schema).c_str(),
                     static_cast<int>(values.size()), nullptr, pointers(values).data(), nullptr,
                     nullptr, 0),
        PQclear);
    return checked(tenure, read_result(result.get()), tenure.claim.about_login(PQuser(connection)));
}

// Runs the statement of fence() or finish().
inline void fence(Tenure &tenure, PGconn *connection, const char *sql) {
    const Answer answer = execute(tenure, connection, sql, {tenure.claim.name, tenure.claim.token});
    tenure.fenced_transaction = std::stoull(answer.value);
}

inline void need_transaction(const PGconn *connection, const std::string &call) {
    if (PQtransactionStatus(connection) == PQTRANS_IDLE)
        throw Error(call + " needs an open transaction", "25P01");
}

inline bool hand_over(Tenure &tenure, PGconn *connection,
                      const std::optional<std::string> &successor) {
    const Claim &claim = tenure.claim;
    if (!claim.is_single)
        throw Error("hand_over() needs a single lease", "0A000");
    if (!is_in_autocommit(connection))
        throw Error("hand_over() needs an idle connection, outside of a transaction", "25001");
    tenure.check();
    refuse_zero_byte(successor.value_or(""));
    if (tenure.is_handing_over.exchange(true))
        throw Error("another hand_over() has not returned yet", "55006");
    const Answer answer = request(connection, qualified(hand_over_statement, claim.server->schema),
                                  {claim.name, claim.owner, successor, claim.token},
                                  now() + claim.times.attempt_timeout(), nullptr);
    // Leaves the connection as after a network failure, ready for PQreset.
    if (is_busy(connection)) {
        cancel_apart(connection);
        shutdown(PQsocket(connection), SHUT_RDWR);
        collect(connection, now() + 1s, nullptr);
    }
    const bool is_done = answer.is_true() && tenure.note_hand_over(answer.sent);
    tenure.is_handing_over = false;
    if (is_done)
        return true;
    if (answer.is_in_doubt())
        tenure.lose("it may have been handed over: " + answer.message);
    else if (answer.is_result() && answer.value.empty())
        tenure.lose("it has ended, or belongs to another role" +
                    claim.about_login(PQuser(connection)));
    tenure.check();
    answer.or_throw();
    return false;
}

} // namespace pg_lease::detail

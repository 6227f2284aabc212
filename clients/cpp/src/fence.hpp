// Runs a lease's statements on the application's own connection, in the caller's thread.
// Invariant: the lease is lost if a response shows that the tenure is over, or leaves that in
// doubt.
#pragma once

#include "cancel.hpp"
#include "tenure.hpp"

#include <sys/socket.h>

namespace pg_lease::detail {

// Returns whether the next statement would be a transaction by itself.
inline bool is_in_autocommit(const PGconn *connection) {
    return PQpipelineStatus(connection) == PQ_PIPELINE_OFF &&
           PQtransactionStatus(connection) == PQTRANS_IDLE;
}

// Returns a successful response. Otherwise throws Lost if the lease is lost, or else the error.
inline Response checked(Tenure &tenure, const Response &response, const std::string &role_hint) {
    if (response.sqlstate == "LEASE")
        tenure.lose(response.message + role_hint);
    if (!response.is_ok())
        tenure.check();
    return response.or_throw();
}

inline Response execute(Tenure &tenure, PGconn *connection, const std::string &sql,
                        const Values &values) {
    tenure.check();
    const std::unique_ptr<PGresult, void (*)(PGresult *)> result(
        PQexecParams(connection, qualified(sql, tenure.claim.server->schema).c_str(),
                     static_cast<int>(values.size()), nullptr, pointers(values).data(), nullptr,
                     nullptr, 0),
        PQclear);
    return checked(tenure, read_result(result.get()), tenure.claim.user_hint(PQuser(connection)));
}

// Runs the statement of fence() or finish().
inline void fence(Tenure &tenure, PGconn *connection, const std::string &sql) {
    const Values values = {tenure.claim.name, tenure.claim.token};
    tenure.fenced_transaction = std::stoull(execute(tenure, connection, sql, values).value);
}

inline void require_transaction(const PGconn *connection, const std::string &call) {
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
    reject_zero_byte(successor.value_or(""));
    if (tenure.is_handing_over.exchange(true))
        throw Error("another hand_over() has not returned yet", "55006");
    const Response response =
        send_query(connection, qualified(sql::hand_over, claim.server->schema),
                   {claim.name, claim.owner, successor, claim.token},
                   now() + claim.timeouts.attempt_timeout(), nullptr);
    // After a timeout, break the connection as a network failure would, so that PQreset works.
    if (is_busy(connection)) {
        cancel_async(connection);
        shutdown(PQsocket(connection), SHUT_RDWR);
        collect(connection, now() + disconnect_timeout, nullptr);
    }
    const bool is_done = response.value == "handed over" && tenure.on_handed_over(response.sent);
    tenure.is_handing_over = false;
    if (is_done)
        return true;
    if (response.is_in_doubt())
        tenure.lose("your hand-over may have succeeded, so stop using the lease: " +
                    response.message);
    else if (response.value == "ended")
        tenure.lose("it has expired, was broken, or belongs to another role" +
                    claim.user_hint(PQuser(connection)));
    tenure.check();
    response.or_throw();
    return false;
}

} // namespace pg_lease::detail

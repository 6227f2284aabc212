// fence() and finish() for libpqxx transactions.
// Invariant: passing a pqxx::nontransaction, which would fence nothing, does not compile.
#pragma once

#include "pg_lease.hpp"

// libpqxx 6 includes <ciso646>, which libstdc++ answers with a #warning.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wcpp"
#include <pqxx/pqxx>
#pragma GCC diagnostic pop

namespace pg_lease {
namespace detail {

// Runs the statement of fence() or finish(). The name and token are quoted as literals, because the
// API for parameters differs between versions of libpqxx.
inline void execute(Tenure &tenure, pqxx::dbtransaction &transaction,
                    const std::string &statement) {
    tenure.check();
    const Claim &claim = tenure.claim;
    const std::string sql = replaced(statement, {{"@.", claim.server->schema + "."},
                                                 {"$1", transaction.quote(claim.name)},
                                                 {"$2", transaction.quote(*claim.token)}});
    try {
        const pqxx::result result = transaction.exec(sql);
        tenure.fenced_transaction = std::stoull(result[0][0].c_str());
    } catch (const pqxx::sql_error &error) {
        if (error.sqlstate() == "LEASE")
            tenure.lose(one_line(error.what()) +
                        tenure.claim.user_hint(transaction.conn().username()));
        tenure.check();
        throw;
    }
}

} // namespace detail

// Works like Lease::fence(). Errors other than a loss are thrown as libpqxx exceptions.
inline void fence(const Lease &lease, pqxx::dbtransaction &transaction) {
    detail::Tenure &tenure = *detail::Access::scope(lease).tenure;
    detail::execute(tenure, transaction, tenure.claim.statements->fence);
}

// Works like Lease::finish().
inline void finish(const Lease &lease, pqxx::dbtransaction &transaction) {
    detail::Scope &scope = detail::Access::scope(lease);
    detail::execute(*scope.tenure, transaction, scope.finish_statement());
}

} // namespace pg_lease

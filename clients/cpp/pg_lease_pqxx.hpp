// Fences transactions of libpqxx.
// Invariant: a pqxx::nontransaction, which would fence nothing, does not compile.
#pragma once

#include "pg_lease.hpp"

#include <pqxx/pqxx>

namespace pg_lease {
namespace detail {

// Runs the statement of a fence or finish. Name and token are literals, because each version of
// libpqxx has other calls for parameters.
inline void execute(Tenure &tenure, pqxx::dbtransaction &transaction, const char *statement) {
    tenure.check();
    std::string sql = qualified(statement, tenure.claim.server->schema);
    sql.replace(sql.rfind("$2"), 2, transaction.quote(tenure.claim.token));
    sql.replace(sql.rfind("$1"), 2, transaction.quote(tenure.claim.name));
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

// As Lease::fence(). Errors other than a loss are those of libpqxx.
inline void fence(const Lease &lease, pqxx::dbtransaction &transaction) {
    detail::Tenure &tenure = *detail::Access::scope(lease).tenure;
    detail::execute(tenure, transaction, tenure.claim.statements->fence);
}

// As Lease::finish()
inline void finish(const Lease &lease, pqxx::dbtransaction &transaction) {
    detail::Scope &scope = detail::Access::scope(lease);
    detail::execute(*scope.tenure, transaction, scope.finish_statement());
}

} // namespace pg_lease

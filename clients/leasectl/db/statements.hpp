// The statements that leasectl sends. Those in `sql` come from clients/leasectl/statements.sql, and
// those in `shared_sql` from clients/statements.sql. Both files describe the responses.
#pragma once

#include "cpp/src/sql.hpp"
#include "leasectl/db/sql.hpp"

namespace leasectl {

namespace shared_sql = pg_lease::detail::sql;

} // namespace leasectl

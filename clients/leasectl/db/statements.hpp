// The statements that leasectl has in common with the client libraries. Their source is
// clients/statements.sql.
#pragma once

#include "cpp/src/sql.hpp"

namespace leasectl {

namespace shared_sql = pg_lease::detail::sql;

} // namespace leasectl

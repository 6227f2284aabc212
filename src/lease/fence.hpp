// Implements lease_fence(), which keeps a former holder's writes from committing in a later tenure.
//
// 1. Check the token without a lock, so that a former holder cannot delay the next one.
// 2. Take the gate in shared mode. This waits for an uncommitted grant, release or break.
// 3. Check the token again, because the tenure may have ended before we got the gate.
// 4. Check that the transaction's snapshot shows what earlier holders wrote (see snapshot.hpp).
// 5. Remember the fence for the lease_fenced() trigger.
//
// Invariant: the gate stays locked until the transaction ends or the subtransaction rolls back. The
// lease can expire meanwhile, but no other transaction can release, break or acquire it. A
// transaction that then stays idle is terminated (see eviction.hpp).
#ifndef LEASE_LEASE_FENCE_HPP
#define LEASE_LEASE_FENCE_HPP

#include <string_view>

#include "storage/table.hpp"

namespace lease {

constexpr int sqlstate_lease = MAKE_SQLSTATE('L', 'E', 'A', 'S', 'E');

// Called once, from _PG_init().
void register_fence_callbacks();

// Runs these steps. Warns at commit if the fence ran in autocommit mode and protected nothing.
// `function` is the OID of lease_fence(). Errors: SQLSTATE "LEASE" if the token is not current; a
// serialization failure in step 4; lock timeout, deadlock or cancel while waiting.
void pass_fence(Table &table, Oid function, std::string_view name, std::int64_t token);

// Returns true if pass_fence() has succeeded in this transaction, and was not rolled back.
bool has_passed_fence(std::string_view name);

} // namespace lease

#endif

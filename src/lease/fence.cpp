#include "lease/fence.hpp"

#include "lease/claim.hpp"
#include "lease/snapshot.hpp"
#include "locks/gate.hpp"
#include "session/caller.hpp"

namespace lease {

namespace {

// A list in TopTransactionContext, newest first.
struct PassedFence {
    PassedFence *next;
    SubTransactionId subtransaction;
    Usec autocommit_start; // statement start time in a read-only autocommit query, or 0
    size_t length;
    char name[FLEXIBLE_ARRAY_MEMBER];
};

PassedFence *passed_fences;

// Warns if the fence was all that its transaction did. This has to wait until commit, because the
// first query of a pipeline looks like autocommit until another statement starts.
void warn_if_useless() {
    if (passed_fences == nullptr ||
        passed_fences->autocommit_start != GetCurrentStatementStartTimestamp() ||
        TransactionIdIsValid(GetTopTransactionIdIfAny()))
        return;
    ereport(WARNING, (errcode(ERRCODE_NO_ACTIVE_SQL_TRANSACTION),
                      errmsg("fence of lease \"%s\" ended with its statement",
                             pnstrdup(passed_fences->name, passed_fences->length)),
                      errdetail("A fence protects only writes of the same transaction."),
                      errhint("Call lease_fence() after BEGIN, in the transaction that writes.")));
}

void on_transaction_end(XactEvent event, void *) {
    if (event == XACT_EVENT_PRE_COMMIT)
        warn_if_useless();
    if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
        passed_fences = nullptr;
}

// Mirrors what happens to the gates: an abort drops them, and a commit passes them to the parent.
void on_subtransaction_end(SubXactEvent event, SubTransactionId ended, SubTransactionId parent,
                           void *) {
    if (event != SUBXACT_EVENT_COMMIT_SUB && event != SUBXACT_EVENT_ABORT_SUB)
        return;
    // The innermost subtransaction's fences are at the front of the list.
    for (PassedFence *fence = passed_fences; fence != nullptr && fence->subtransaction == ended;
         fence = fence->next) {
        if (event == SUBXACT_EVENT_ABORT_SUB)
            passed_fences = fence->next;
        else
            fence->subtransaction = parent;
    }
}

void remember_passed(std::string_view name, Oid function) {
    if (has_passed_fence(name))
        return;
    auto *fence = (PassedFence *)MemoryContextAlloc(TopTransactionContext,
                                                    offsetof(PassedFence, name) + name.size());
    fence->next = passed_fences;
    fence->subtransaction = GetCurrentSubTransactionId();
    fence->autocommit_start =
        is_autocommit_read_only_query(function) ? GetCurrentStatementStartTimestamp() : 0;
    fence->length = name.size();
    memcpy(fence->name, name.data(), name.size());
    passed_fences = fence;
}

void check_snapshot(Table &table, std::string_view name, std::int64_t token) {
    if (snapshot_is_too_old(table, name, token))
        ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                        errmsg("could not pass the fence of lease \"%s\": the transaction's "
                               "snapshot is older than the grant",
                               pnstrdup(name.data(), name.size())),
                        errhint("Acquire the lease before the transaction begins, and call "
                                "lease_fence() in its first statement.")));
}

// Returns the pinned tuple, or raises an error. lease_fence() has no owner argument, so the claim
// uses the row's own owner, which leaves the expiry, token and role to be checked.
LeaseTuple require_current_token(Table &table, std::string_view name, std::int64_t token) {
    LeaseTuple lease = find_tuple(table, name);
    const Row *row = lease.row_or_null();
    const Claim claim{row != nullptr && row->owner ? *row->owner : std::string_view(), token};
    const Usec now = read_clock();
    const ClaimStatus status = claim_status(lease, claim, now);
    // Published versions of the client libraries detect a wrong role by "The lease was granted to",
    // "whose privileges" or "privileges" in the detail. Keep that text, and keep those words out of
    // the other details.
    if (status != ClaimStatus::holder)
        ereport(ERROR,
                (errcode(sqlstate_lease),
                 errmsg("token %lld is not the current token of lease \"%s\"", (long long)token,
                        pnstrdup(name.data(), name.size())),
                 errdetail_internal("%s", status == ClaimStatus::other_role
                                              ? "The lease was granted to a role whose privileges "
                                                "the current user does not have."
                                              : claim_status_detail(status, row, claim, now)),
                 errhint("Stop the work that the lease protects, because the lease was lost.")));
    return lease;
}

// Steps 1 to 3. If we get the gate without waiting, step 3 can reuse the pinned tuple.
void check_token_and_share_gate(Table &table, std::string_view name, std::int64_t token) {
    const LOCKTAG gate = gate_tag(name);
    LeaseTuple lease = require_current_token(table, name, token);
    const bool got_gate = try_lock(gate, gate_shared);
    const bool still_current =
        got_gate && is_unchanged(lease) && state_at(&lease.row, read_clock()) == State::held;
    unpin_tuple(lease); // no pin during a wait
    if (still_current)
        return;
    if (!got_gate)
        take_lock(gate, gate_shared);
    lease = require_current_token(table, name, token);
    unpin_tuple(lease);
}

} // namespace

void register_fence_callbacks() {
    RegisterXactCallback(on_transaction_end, nullptr);
    RegisterSubXactCallback(on_subtransaction_end, nullptr);
}

void pass_fence(Table &table, Oid function, std::string_view name, std::int64_t token) {
    check_token_and_share_gate(table, name, token);
    check_snapshot(table, name, token);
    remember_passed(name, function);
}

bool has_passed_fence(std::string_view name) {
    for (const PassedFence *fence = passed_fences; fence != nullptr; fence = fence->next)
        if (std::string_view(fence->name, fence->length) == name)
            return true;
    return false;
}

} // namespace lease

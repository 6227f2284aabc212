// The procedure lease_purge_batches(). It commits after each batch, so that rows stay locked for
// only milliseconds.

#include "entry/arguments.hpp"
#include "lease/purge.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_purge_batches);
#pragma GCC visibility pop
}

namespace lease {

namespace {

void require_nonatomic(FunctionCallInfo fcinfo) {
    if (fcinfo->context != nullptr && IsA(fcinfo->context, CallContext) &&
        !castNode(CallContext, fcinfo->context)->atomic)
        return;
    ereport(
        ERROR,
        (errcode(ERRCODE_INVALID_TRANSACTION_TERMINATION),
         errmsg("lease_purge_batches() cannot run inside a transaction block"),
         errdetail("The procedure commits after each batch of rows."),
         errhint("Call it outside of a transaction block, or use the function lease_purge().")));
}

std::int64_t purge_and_commit(Oid function, Usec idle, BlockNumber &next) {
    PushActiveSnapshot(GetTransactionSnapshot());
    Table table = open_table(function, RowExclusiveLock);
    const std::int64_t deleted = purge_batch(table, idle, next);
    close_table(table);
    PopActiveSnapshot();
    SPI_commit();
    return deleted;
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_purge_batches(PG_FUNCTION_ARGS) {
    const Usec idle = wait_argument(fcinfo, 0, "idle");
    const Oid function = fcinfo->flinfo->fn_oid;
    PreventCommandIfReadOnly("lease_purge_batches()");
    PreventCommandIfParallelMode("lease_purge_batches()");
    require_nonatomic(fcinfo);

    if (SPI_connect_ext(SPI_OPT_NONATOMIC) != SPI_OK_CONNECT)
        elog(ERROR, "SPI_connect_ext failed");
    std::int64_t deleted = 0;
    for (BlockNumber next = 0; next != InvalidBlockNumber;)
        deleted += purge_and_commit(function, idle, next);
    SPI_finish();
    return inout_record("deleted", deleted);
}

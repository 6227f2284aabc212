// SQL entry points that wait in the queue without blocking: lease_poll() and lease_poll_all().
// Invariant: a role can neither acquire nor queue here unless it could with the other calls.

#include "entry/arguments.hpp"
#include "entry/open_for_writing.hpp"
#include "lease/recovery.hpp"
#include "session/caller.hpp"
#include "waiting/poll.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_poll);
PG_FUNCTION_INFO_V1(lease_poll_all);
#pragma GCC visibility pop
}

namespace lease {

namespace {

// Returns the OUT parameters. `tokens` is ignored if there is a position.
Datum poll_record(FunctionCallInfo fcinfo, Datum tokens, std::optional<int> position) {
    TupleDesc desc = nullptr;
    if (get_call_result_type(fcinfo, nullptr, &desc) != TYPEFUNC_COMPOSITE)
        elog(ERROR, "return type must be a row type");
    Datum values[2] = {tokens, Int32GetDatum(position.value_or(0))};
    bool nulls[2] = {position.has_value(), !position};
    return HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(desc), values, nulls));
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_poll(PG_FUNCTION_ARGS) {
    require_execute_on_try(fcinfo->flinfo->fn_oid);
    require_execute_on_acquire(fcinfo->flinfo->fn_oid);
    const std::string_view name = text_argument(fcinfo, 0, "name");
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const Request request{
        name, {owner, std::nullopt}, ttl_argument(fcinfo, 2), wants_new_tenure(fcinfo, 3)};

    Table table = open_for_writing(fcinfo, "lease_poll()", AccessShareLock);
    const Poll poll = poll_lease(table, request);
    if (poll.position)
        notify_of_recovery_period(table);
    close_table(table);
    return poll_record(fcinfo, Int64GetDatum(poll.token.value_or(0)), poll.position);
}

Datum lease_poll_all(PG_FUNCTION_ARGS) {
    require_execute_on_try(fcinfo->flinfo->fn_oid);
    require_execute_on_acquire_all(fcinfo->flinfo->fn_oid);
    const SortedNames names = sort_names(names_argument(fcinfo, 0));
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const MultiRequest request{
        fcinfo->flinfo->fn_oid, names.names, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};
    auto *tokens = (std::int64_t *)palloc(names.names.count * sizeof(std::int64_t));

    Table table = open_for_writing(fcinfo, "lease_poll_all()", AccessShareLock);
    const std::optional<int> position = poll_leases(table, request, tokens);
    if (position)
        notify_of_recovery_period(table);
    close_table(table);
    return poll_record(fcinfo, position ? (Datum)0 : token_array(names, tokens), position);
}

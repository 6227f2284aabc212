// SQL entry points that work on several leases of one owner, without queueing.

#include "entry/arguments.hpp"
#include "entry/open_for_writing.hpp"
#include "lease/grant_all.hpp"
#include "lease/recovery.hpp"
#include "lease/release_all.hpp"
#include "lease/renew.hpp"
#include "session/caller.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_try_any);
PG_FUNCTION_INFO_V1(lease_try_all);
PG_FUNCTION_INFO_V1(lease_renew_all);
PG_FUNCTION_INFO_V1(lease_release_all);
#pragma GCC visibility pop
}

namespace lease {

namespace {

// Returns the index of the first available lease that it acquires, or -1. The starting point
// depends on the owner, so that owners do not all compete for the same lease. request.name is
// ignored.
int try_available(Table &table, const Names &names, const bool *available, Request request,
                  PurgeWait &purge_wait) {
    const std::string_view owner = request.claim.owner;
    // With 32 bits, `start + i` could wrap around and skip some names.
    const int64 start = hash_bytes((const unsigned char *)owner.data(), (int)owner.size());
    for (int i = 0; i < names.count; i++) {
        const int index = (int)((start + i) % names.count);
        request.name = names.names[index];
        if (available[index] && try_lease(table, request, purge_wait))
            return index;
    }
    return -1;
}

// Returns the index of the lease that was granted or renewed, or -1. Prefers one that the owner
// already holds, and waits for a purge only as a last resort.
int try_any(Table &table, const Names &names, Request request) {
    auto *available = (bool *)palloc0(names.count * sizeof(bool));
    PurgeWait without_waiting = {0, false};
    for (int i = 0; i < names.count; i++) {
        CHECK_FOR_INTERRUPTS();
        request.name = names.names[i];
        const Availability availability = look_up_availability(table, request);
        if (availability == Availability::held_by_caller &&
            try_lease(table, request, without_waiting))
            return i;
        available[i] = availability == Availability::available;
    }
    const int index = try_available(table, names, available, request, without_waiting);
    if (index >= 0 || !without_waiting.saw_purge)
        return index;
    PurgeWait purge_wait;
    return try_available(table, names, available, request, purge_wait);
}

// Renews in name order to avoid deadlocks, but returns the renewed names in the caller's order.
Names renew_all(Table &table, const Names &given, Request request) {
    const SortedNames sorted = sort_names(given);
    auto *is_renewed = (bool *)palloc(sorted.names.count * sizeof(bool));
    for_each_name(sorted.names, [&](int index) {
        request.name = sorted.names.names[index];
        is_renewed[index] = renew_lease(table, request);
        return true;
    });

    Names result = {0, (std::string_view *)palloc(given.count * sizeof(std::string_view))};
    for (int i = 0; i < given.count; i++) {
        bool &is_unreported = is_renewed[sorted.indexes[i]];
        if (is_unreported)
            result.names[result.count++] = given.names[i];
        is_unreported = false; // report a duplicate name only once
    }
    return result;
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_try_any(PG_FUNCTION_ARGS) {
    const Names names = names_argument(fcinfo, 0);
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const Request request{{}, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};

    Table table = open_for_writing(fcinfo, "lease_try_any()", AccessShareLock);
    const int index = try_any(table, names, request);
    if (index < 0)
        notify_of_recovery_period(table);
    close_table(table);
    if (index < 0)
        PG_RETURN_NULL();
    PG_RETURN_DATUM(text_datum(names.names[index]));
}

Datum lease_try_all(PG_FUNCTION_ARGS) {
    require_execute_on_try(fcinfo->flinfo->fn_oid);
    const SortedNames names = sort_names(names_argument(fcinfo, 0));
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const MultiRequest request{
        fcinfo->flinfo->fn_oid, names.names, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};
    auto *tokens = (std::int64_t *)palloc(names.names.count * sizeof(std::int64_t));

    Table table = open_for_writing(fcinfo, "lease_try_all()", AccessShareLock);
    const bool held = try_leases(table, request, tokens);
    if (!held)
        notify_of_recovery_period(table);
    close_table(table);
    if (!held)
        PG_RETURN_NULL();
    PG_RETURN_DATUM(token_array(names, tokens));
}

Datum lease_renew_all(PG_FUNCTION_ARGS) {
    const Names names = names_argument(fcinfo, 0);
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const Request request{{}, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};

    Table table = open_for_writing(fcinfo, "lease_renew_all()");
    const Names renewed = renew_all(table, names, request);
    close_table(table);
    PG_RETURN_DATUM(name_array(renewed));
}

Datum lease_release_all(PG_FUNCTION_ARGS) {
    const std::string_view owner = text_argument(fcinfo, 0, "owner");

    Table table = open_for_writing(fcinfo, "lease_release_all()");
    const Names released = release_all(table, owner);
    close_table(table);
    PG_RETURN_DATUM(name_array(released));
}

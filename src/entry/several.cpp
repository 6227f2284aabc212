// The functions that SELECT calls for several leases.

#include "entry/arguments.hpp"
#include "entry/writing.hpp"
#include "lease/caller.hpp"
#include "lease/grant_all.hpp"
#include "lease/release_all.hpp"
#include "lease/renew.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_try_any);
PG_FUNCTION_INFO_V1(lease_try_all);
PG_FUNCTION_INFO_V1(lease_renew_all);
PG_FUNCTION_INFO_V1(lease_renew_each);
PG_FUNCTION_INFO_V1(lease_release_all);
#pragma GCC visibility pop
}

namespace lease {

namespace {

// Tries the available leases until it gets one, and returns its position. The start depends on the
// owner, so that owners do not all compete for the first lease. `request` has no name.
int try_available(Table &table, const Names &names, const bool *available, Request request,
                  PurgeWait &purge_wait) {
    const std::string_view owner = request.claim.owner;
    const uint32 start = hash_bytes((const unsigned char *)owner.data(), (int)owner.size());
    for (int i = 0; i < names.count; i++) {
        const int position = (int)((start + (uint32)i) % (uint32)names.count);
        request.name = names.names[position];
        if (available[position] && try_lease(table, request, purge_wait))
            return position;
    }
    return -1;
}

// Returns the position of the lease that was granted or extended, or -1. Prefers a lease that the
// owner already holds, then one that is available. Waits for a purge only if there is no other
// lease.
int try_any(Table &table, const Names &names, Request request) {
    auto *available = (bool *)palloc0(names.count * sizeof(bool));
    PurgeWait without_waiting = {0, false};
    for (int i = 0; i < names.count; i++) {
        CHECK_FOR_INTERRUPTS();
        request.name = names.names[i];
        const Prospect prospect = find_prospect(table, request);
        if (prospect == Prospect::own && try_lease(table, request, without_waiting))
            return i;
        available[i] = prospect == Prospect::available;
    }
    const int position = try_available(table, names, available, request, without_waiting);
    if (position >= 0 || !without_waiting.met_purge)
        return position;
    PurgeWait purge_wait;
    return try_available(table, names, available, request, purge_wait);
}

// Renews each lease that the claimant holds, and returns the names of these leases.
Names renew_all(Table &table, const Names &given, Request request) {
    const SortedNames sorted = sort_names(given);
    auto *is_renewed = (bool *)palloc(sorted.names.count * sizeof(bool));
    for_each_name(sorted.names, [&](int place) {
        request.name = sorted.names.names[place];
        is_renewed[place] = renew_lease(table, request);
        return true;
    });

    Names result = {0, (std::string_view *)palloc(given.count * sizeof(std::string_view))};
    for (int i = 0; i < given.count; i++) {
        bool &is_left = is_renewed[sorted.places[i]];
        if (is_left)
            result.names[result.count++] = given.names[i];
        is_left = false; // each name once
    }
    return result;
}

// The arguments of lease_renew_each(), which have the same length.
struct Renewals {
    Names names;
    Names owners;
    Elements ttls;
    Elements tokens;

    Claim claim_at(int place) const {
        if (tokens.nulls[place])
            return {owners.names[place], std::nullopt};
        return {owners.names[place], DatumGetInt64(tokens.values[place])};
    }
};

void warn_of_refused_ttl(std::string_view name) {
    ereport(WARNING, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                      errmsg("ttl of lease \"%s\" was refused", pnstrdup(name.data(), name.size())),
                      errhint("Call lease_renew() with this ttl to see the reason.")));
}

// Returns the array of the answers. The names need no order, because no renewal waits. Warns of
// the first refused ttl only, because clients repeat the call.
ArrayType *renew_each(Table &table, const Renewals &renewals) {
    int count = renewals.names.count;
    auto *answers = (Datum *)palloc(count * sizeof(Datum));
    auto *nulls = (bool *)palloc(count * sizeof(bool));
    bool has_warned = false;
    for_each_name(renewals.names, [&](int place) {
        const std::string_view name = renewals.names.names[place];
        std::optional<bool> answer;
        if (const std::optional<Usec> ttl = acceptable_ttl(renewals.ttls, place)) {
            answer = renew_unless_locked(table, {name, renewals.claim_at(place), *ttl});
        } else if (!has_warned) {
            warn_of_refused_ttl(name);
            has_warned = true;
        }
        answers[place] = BoolGetDatum(answer.value_or(false));
        nulls[place] = !answer.has_value();
        return true;
    });
    int first = 1;
    return construct_md_array(answers, nulls, 1, &count, &first, BOOLOID, 1, true, TYPALIGN_CHAR);
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_try_any(PG_FUNCTION_ARGS) {
    const Names names = names_argument(fcinfo, 0);
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const Request request{{}, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};

    Table table = open_for_writing(fcinfo, "lease_try_any()", AccessShareLock);
    const int position = try_any(table, names, request);
    close_table(table);
    if (position < 0)
        PG_RETURN_NULL();
    PG_RETURN_DATUM(text_datum(names.names[position]));
}

Datum lease_try_all(PG_FUNCTION_ARGS) {
    require_right_to_try(fcinfo->flinfo->fn_oid);
    const SortedNames names = sort_names(names_argument(fcinfo, 0));
    const std::string_view owner = text_argument(fcinfo, 1, "owner");
    const JointRequest request{
        fcinfo->flinfo->fn_oid, names.names, {owner, std::nullopt}, ttl_argument(fcinfo, 2)};
    auto *tokens = (std::int64_t *)palloc(names.names.count * sizeof(std::int64_t));

    Table table = open_for_writing(fcinfo, "lease_try_all()", AccessShareLock);
    const bool held = try_leases(table, request, tokens);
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

Datum lease_renew_each(PG_FUNCTION_ARGS) {
    require_right_to_renew(fcinfo->flinfo->fn_oid);
    const Renewals renewals{names_argument(fcinfo, 0),
                            checked_texts(array_argument(fcinfo, 1, "owners"), "owner"),
                            array_argument(fcinfo, 2, "ttls"), array_argument(fcinfo, 3, "tokens")};
    const int count = renewals.names.count;
    if (renewals.owners.count != count || renewals.ttls.count != count ||
        renewals.tokens.count != count)
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("names, owners, ttls and tokens must have the same length")));

    Table table = open_for_writing(fcinfo, "lease_renew_each()");
    ArrayType *answers = renew_each(table, renewals);
    close_table(table);
    PG_RETURN_ARRAYTYPE_P(answers);
}

Datum lease_release_all(PG_FUNCTION_ARGS) {
    const std::string_view owner = text_argument(fcinfo, 0, "owner");

    Table table = open_for_writing(fcinfo, "lease_release_all()");
    const Names released = release_all(table, owner);
    close_table(table);
    PG_RETURN_DATUM(name_array(released));
}

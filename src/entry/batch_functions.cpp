// SQL entry points that batch independent calls, each with its own owner, and return an array of
// their results.
//
// Invariant: they never wait for a gate or a row lock, which would stall the leases that they have
// already locked. The names therefore need no sorting. A NULL result means that the entry was
// skipped, and its lease is unchanged.

#include "entry/arguments.hpp"
#include "entry/open_for_writing.hpp"
#include "lease/grant_batch.hpp"
#include "lease/recovery.hpp"
#include "lease/release.hpp"
#include "lease/renew.hpp"
#include "session/caller.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_try_each);
PG_FUNCTION_INFO_V1(lease_renew_each);
PG_FUNCTION_INFO_V1(lease_release_each);
#pragma GCC visibility pop
}

namespace lease {

namespace {

// The result array, initially all NULL.
struct Results {
    int count;
    Datum *values;
    bool *nulls;

    explicit Results(int size)
        : count(size), values((Datum *)palloc(size * sizeof(Datum))),
          nulls((bool *)memset(palloc(size * sizeof(bool)), true, size * sizeof(bool))) {}

    void set(int index, Datum value) const {
        values[index] = value;
        nulls[index] = false;
    }

    Datum as_array_of(Oid type) {
        int16 length = 0;
        bool by_value = false;
        char alignment = 0;
        get_typlenbyvalalign(type, &length, &by_value, &alignment);
        int lower_bound = 1;
        return PointerGetDatum(construct_md_array(values, nulls, 1, &count, &lower_bound, type,
                                                  length, by_value, alignment));
    }
};
static_assert(std::is_trivially_destructible_v<Results>);

// The parallel arrays of lease_try_each() and lease_release_each().
struct Batch {
    Elements names;
    Elements owners;
    Elements intervals; // TTLs or `keep` times
};

Batch batch_arguments(FunctionCallInfo fcinfo, const char *intervals) {
    const Batch batch{batch_array_argument(fcinfo, 0, "names"),
                      batch_array_argument(fcinfo, 1, "owners"),
                      batch_array_argument(fcinfo, 2, intervals)};
    if (batch.owners.count != batch.names.count || batch.intervals.count != batch.names.count)
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("names, owners and %s must have the same length", intervals)));
    return batch;
}

// Returns the entries whose arguments lease_try() would accept.
TryBatch valid_entries(const Batch &batch) {
    TryBatch tries{0, (BatchEntry *)palloc(batch.names.count * sizeof(BatchEntry))};
    for (int index = 0; index < batch.names.count; index++) {
        const std::optional<std::string_view> name = text_if_valid(batch.names, index);
        const std::optional<std::string_view> owner = text_if_valid(batch.owners, index);
        const std::optional<Usec> ttl = ttl_if_valid(batch.intervals, index);
        if (name && owner && ttl)
            tries.entries[tries.count++] = {index, {*name, {*owner, {}}, *ttl}};
    }
    return tries;
}

Results results_of(const TryBatch &tries, int size) {
    const Results results(size);
    for (int i = 0; i < tries.count; i++)
        if (const BatchEntry &entry = tries.entries[i]; entry.token)
            results.set(entry.index, Int64GetDatum(*entry.token));
    return results;
}

Results release_each(Table &table, const Batch &batch) {
    const Results results(batch.names.count);
    // On 32-bit builds, Int64GetDatum() allocates, so call it outside the per-name memory context.
    const Datum released = Int64GetDatum(1);
    const Datum not_held = Int64GetDatum(0);
    for_each_name({results.count, nullptr}, [&](int index) {
        const std::optional<std::string_view> name = text_if_valid(batch.names, index);
        const std::optional<std::string_view> owner = text_if_valid(batch.owners, index);
        const std::optional<Usec> keep = keep_if_valid(batch.intervals, index);
        if (!name || !owner || !(keep || batch.intervals.nulls[index]))
            return true;
        if (const std::optional<bool> done =
                release_unless_locked(table, *name, {*owner, {}}, keep))
            results.set(index, *done ? released : not_held);
        return true;
    });
    return results;
}

// The parallel arrays of lease_renew_each().
struct Renewals {
    Names names;
    Names owners;
    Elements ttls;
    Elements tokens;

    Claim claim_at(int index) const {
        if (tokens.nulls[index])
            return {owners.names[index], std::nullopt};
        return {owners.names[index], DatumGetInt64(tokens.values[index])};
    }
};

void warn_of_refused_ttl(std::string_view name) {
    ereport(WARNING, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                      errmsg("ttl of lease \"%s\" was refused", pnstrdup(name.data(), name.size())),
                      errdetail("The lease was not renewed."),
                      errhint("Pass a ttl that is greater than zero, has no months or years, and "
                              "exceeds neither ten years nor \"lease.max_ttl\".")));
}

// Warns only about the first invalid TTL, because clients repeat this call.
Results renew_each(Table &table, const Renewals &renewals) {
    const Results results(renewals.names.count);
    bool has_warned = false;
    for_each_name(renewals.names, [&](int index) {
        const std::string_view name = renewals.names.names[index];
        if (const std::optional<Usec> ttl = ttl_if_valid(renewals.ttls, index)) {
            const Request request{name, renewals.claim_at(index), *ttl};
            if (const std::optional<bool> held = renew_unless_locked(table, request))
                results.set(index, BoolGetDatum(*held));
        } else if (!has_warned) {
            warn_of_refused_ttl(name);
            has_warned = true;
        }
        return true;
    });
    return results;
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_try_each(PG_FUNCTION_ARGS) {
    require_execute_on_try(fcinfo->flinfo->fn_oid);
    const Batch batch = batch_arguments(fcinfo, "ttls");
    const TryBatch tries = valid_entries(batch);

    Table table = open_for_writing(fcinfo, "lease_try_each()");
    try_batch_entries(table, tries);
    if (tries.count > 0) // a period refuses all entries
        notify_of_recovery_period(table);
    close_table(table);
    PG_RETURN_DATUM(results_of(tries, batch.names.count).as_array_of(INT8OID));
}

Datum lease_renew_each(PG_FUNCTION_ARGS) {
    require_execute_on_renew(fcinfo->flinfo->fn_oid);
    const Renewals renewals{names_argument(fcinfo, 0),
                            checked_texts(array_argument(fcinfo, 1, "owners"), "owner"),
                            array_argument(fcinfo, 2, "ttls"), array_argument(fcinfo, 3, "tokens")};
    const int count = renewals.names.count;
    if (renewals.owners.count != count || renewals.ttls.count != count ||
        renewals.tokens.count != count)
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("names, owners, ttls and tokens must have the same length")));

    Table table = open_for_writing(fcinfo, "lease_renew_each()");
    Results results = renew_each(table, renewals);
    close_table(table);
    PG_RETURN_DATUM(results.as_array_of(BOOLOID));
}

Datum lease_release_each(PG_FUNCTION_ARGS) {
    require_execute_on_release(fcinfo->flinfo->fn_oid);
    const Batch batch = batch_arguments(fcinfo, "keeps");

    Table table = open_for_writing(fcinfo, "lease_release_each()");
    Results results = release_each(table, batch);
    close_table(table);
    PG_RETURN_DATUM(results.as_array_of(INT8OID));
}

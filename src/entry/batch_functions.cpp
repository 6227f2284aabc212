// The functions that do the calls of several owners in one statement, and answer each of them.
// Invariant: none of them waits for a gate or a row, so the names need no order. The answer NULL
// means that the call has left this lease as it was.

#include "entry/arguments.hpp"
#include "entry/open_for_writing.hpp"
#include "lease/grant_batch.hpp"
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

// The result of a call. Each answer is NULL at first.
struct Answers {
    int count;
    Datum *values;
    bool *nulls;

    explicit Answers(int places)
        : count(places), values((Datum *)palloc(places * sizeof(Datum))),
          nulls((bool *)memset(palloc(places * sizeof(bool)), true, places * sizeof(bool))) {}

    void set(int place, Datum value) const {
        values[place] = value;
        nulls[place] = false;
    }

    Datum as_array_of(Oid type) {
        int16 length = 0;
        bool by_value = false;
        char alignment = 0;
        get_typlenbyvalalign(type, &length, &by_value, &alignment);
        int first = 1;
        return PointerGetDatum(construct_md_array(values, nulls, 1, &count, &first, type, length,
                                                  by_value, alignment));
    }
};
static_assert(std::is_trivially_destructible_v<Answers>);

// The arguments of lease_try_each() and lease_release_each(), which have the same length.
struct Batch {
    Elements names;
    Elements owners;
    Elements times;
};

Batch batch_arguments(FunctionCallInfo fcinfo, const char *times) {
    const Batch batch{list_argument(fcinfo, 0, "names"), list_argument(fcinfo, 1, "owners"),
                      list_argument(fcinfo, 2, times)};
    if (batch.owners.count != batch.names.count || batch.times.count != batch.names.count)
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("names, owners and %s must have the same length", times)));
    return batch;
}

// Returns the entries whose arguments lease_try() would accept.
Tries tries_of(const Batch &batch) {
    Tries tries{0, (Try *)palloc(batch.names.count * sizeof(Try))};
    for (int place = 0; place < batch.names.count; place++) {
        const std::optional<std::string_view> name = acceptable_text(batch.names, place);
        const std::optional<std::string_view> owner = acceptable_text(batch.owners, place);
        const std::optional<Usec> ttl = acceptable_ttl(batch.times, place);
        if (name && owner && ttl)
            tries.entries[tries.count++] = {place, {*name, {*owner, {}}, *ttl}};
    }
    return tries;
}

Answers answers_of(const Tries &tries, int places) {
    const Answers answers(places);
    for (int i = 0; i < tries.count; i++)
        if (const Try &entry = tries.entries[i]; entry.token)
            answers.set(entry.place, Int64GetDatum(*entry.token));
    return answers;
}

Answers release_each(Table &table, const Batch &batch) {
    const Answers answers(batch.names.count);
    // A 32-bit server allocates these, so they must not be made in the memory of one name.
    const Datum released = Int64GetDatum(1);
    const Datum not_held = Int64GetDatum(0);
    for_each_name({answers.count, nullptr}, [&](int place) {
        const std::optional<std::string_view> name = acceptable_text(batch.names, place);
        const std::optional<std::string_view> owner = acceptable_text(batch.owners, place);
        const std::optional<Usec> keep = acceptable_keep(batch.times, place);
        if (!name || !owner || !(keep || batch.times.nulls[place]))
            return true;
        if (const std::optional<bool> done =
                release_unless_locked(table, *name, {*owner, {}}, keep))
            answers.set(place, *done ? released : not_held);
        return true;
    });
    return answers;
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
                      errdetail("The lease was not renewed."),
                      errhint("Pass a finite ttl that is greater than zero, has no months or "
                              "years, and does not exceed \"lease.max_ttl\".")));
}

// Warns of the first refused ttl only, because clients repeat the call.
Answers renew_each(Table &table, const Renewals &renewals) {
    const Answers answers(renewals.names.count);
    bool has_warned = false;
    for_each_name(renewals.names, [&](int place) {
        const std::string_view name = renewals.names.names[place];
        if (const std::optional<Usec> ttl = acceptable_ttl(renewals.ttls, place)) {
            const Request request{name, renewals.claim_at(place), *ttl};
            if (const std::optional<bool> held = renew_unless_locked(table, request))
                answers.set(place, BoolGetDatum(*held));
        } else if (!has_warned) {
            warn_of_refused_ttl(name);
            has_warned = true;
        }
        return true;
    });
    return answers;
}

} // namespace

} // namespace lease

using namespace lease;

Datum lease_try_each(PG_FUNCTION_ARGS) {
    require_right_to_try(fcinfo->flinfo->fn_oid);
    const Batch batch = batch_arguments(fcinfo, "ttls");
    const Tries tries = tries_of(batch);

    Table table = open_for_writing(fcinfo, "lease_try_each()");
    try_each(table, tries);
    close_table(table);
    PG_RETURN_DATUM(answers_of(tries, batch.names.count).as_array_of(INT8OID));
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
    Answers answers = renew_each(table, renewals);
    close_table(table);
    PG_RETURN_DATUM(answers.as_array_of(BOOLOID));
}

Datum lease_release_each(PG_FUNCTION_ARGS) {
    require_right_to_release(fcinfo->flinfo->fn_oid);
    const Batch batch = batch_arguments(fcinfo, "keeps");

    Table table = open_for_writing(fcinfo, "lease_release_each()");
    Answers answers = release_each(table, batch);
    close_table(table);
    PG_RETURN_DATUM(answers.as_array_of(INT8OID));
}

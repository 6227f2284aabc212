// The SQL of the library. "@." stands for the schema of the functions.
// Invariant: no statement depends on search_path, or leaves anything in its session.
#pragma once

#include "options.hpp"

#include <iomanip>
#include <sstream>

namespace pg_lease::detail {

inline std::string interval(Duration duration) {
    return std::to_string(duration.count()) + " microseconds";
}

// Replaces "@." by the schema of the functions.
inline std::string qualified(std::string sql, const std::string &schema) {
    for (std::size_t at = 0; (at = sql.find("@.", at)) != std::string::npos; at += schema.size())
        sql.replace(at, 1, schema);
    return sql;
}

// Returns "a", "b" as in an array of PostgreSQL.
template <class Texts> std::string list_of(const Texts &texts) {
    std::ostringstream list;
    for (const std::string &text : texts)
        list << (list.tellp() > 0 ? ", " : "") << std::quoted(text);
    return list.str();
}
template <class Texts> std::string array_of(const Texts &texts) {
    return "{" + list_of(texts) + "}";
}

// Returns the schema of either form, and whether the role may use the functions of version 1.2 that
// do not wait.
inline constexpr const char *find_schema =
    "SELECT pg_catalog.quote_ident(n.nspname), (SELECT "
    "pg_catalog.bool_and(pg_catalog.has_function_privilege(f.oid, 'EXECUTE')) FROM "
    "pg_catalog.pg_proc AS f WHERE f.pronamespace OPERATOR(pg_catalog.=) n.oid AND f.proname "
    "OPERATOR(pg_catalog.=) ANY ('{lease_renew_each,lease_release_nowait}')) FROM "
    "pg_catalog.pg_namespace AS n WHERE n.oid OPERATOR(pg_catalog.=) COALESCE((SELECT "
    "e.extnamespace FROM pg_catalog.pg_extension AS e WHERE e.extname OPERATOR(pg_catalog.=) "
    "'lease'), (SELECT p.pronamespace FROM pg_catalog.pg_proc AS p JOIN pg_catalog.pg_namespace AS "
    "i ON i.nspowner OPERATOR(pg_catalog.=) p.proowner WHERE i.nspname OPERATOR(pg_catalog.=) "
    "'lease_internal' AND p.proname OPERATOR(pg_catalog.=) 'lease_try' AND "
    "'search_path=lease_internal, pg_temp' OPERATOR(pg_catalog.=) ANY (p.proconfig) LIMIT 1), "
    "(SELECT p.pronamespace FROM pg_catalog.pg_proc AS p WHERE p.oid OPERATOR(pg_catalog.=) "
    "pg_catalog.to_regprocedure('lease_try(pg_catalog.text,pg_catalog.text,pg_catalog.interval)'))"
    ")";

// The statements about one lease, or about several. $1 is a name or an array of names. The parser
// qualifies UNNEST itself.
struct Statements {
    const char *take;
    const char *wait;
    const char *renew;
    const char *release;
    const char *fence;
    const char *set_note;
};

inline constexpr Statements for_one_lease = {
    "SELECT @.lease_token($1, $2) WHERE @.lease_try($1, $2, $3::pg_catalog.interval)",
    "CALL @.lease_acquire($1, $2, $3::pg_catalog.interval, $4::pg_catalog.interval, NULL)",
    "SELECT @.lease_renew($1, $2, $3::pg_catalog.interval, $4)",
    "SELECT @.lease_release_nowait($1, $2, $3::pg_catalog.interval, $4)",
    "SELECT @.lease_fence($1, $2)",
    "SELECT @.lease_set_note($1, $2, $3, $4)"};

inline constexpr Statements for_several_leases = {
    "SELECT @.lease_try_all($1, $2, $3::pg_catalog.interval)",
    "CALL @.lease_acquire_all($1, $2, $3::pg_catalog.interval, $4::pg_catalog.interval, NULL)",
    "SELECT $1::pg_catalog.text[] OPERATOR(pg_catalog.<@)"
    " @.lease_renew_all($1, $2, $3::pg_catalog.interval)",
    "SELECT pg_catalog.bool_and(@.lease_release_nowait(l.name, $2, $3::pg_catalog.interval, "
    "l.token))"
    " IS NOT FALSE FROM UNNEST($1::pg_catalog.text[], $4::pg_catalog.int8[]) AS l (name, token)",
    "SELECT @.lease_fence(l.name, l.token)"
    " FROM UNNEST($1::pg_catalog.text[], $2::pg_catalog.int8[]) AS l (name, token)",
    "SELECT pg_catalog.bool_and(@.lease_set_note(l.name, $2, $3, l.token))"
    " IS NOT FALSE FROM UNNEST($1::pg_catalog.text[], $4::pg_catalog.int8[]) AS l (name, token)"};

// Returns true if the lease was handed over, false if it is still held, and NULL if it had ended.
inline constexpr const char *hand_over_statement =
    "SELECT CASE WHEN @.lease_hand_over($1, $2, $3, $4) THEN true"
    " WHEN @.lease_token($1, $2) OPERATOR(pg_catalog.=) $4 THEN false END";

inline constexpr const char *renew_each_statement =
    "SELECT pg_catalog.unnest(@.lease_renew_each($1, $2, $3, $4))";

inline constexpr const char *try_each_statement =
    "SELECT CASE WHEN @.lease_try(l.name, l.owner, l.ttl) THEN @.lease_token(l.name, l.owner) END "
    "FROM UNNEST($1::pg_catalog.text[], $2::pg_catalog.text[], $3::pg_catalog.interval[]) AS l "
    "(name, owner, ttl)";

// Makes a statement give up at a lock. A proxy may pin the connection because of set_config.
inline std::string without_waiting(const std::string &sql) {
    return sql + " WHERE pg_catalog.set_config('lock_timeout', '10ms', true) IS NOT NULL";
}

// Makes a renewal or release give up at a lock on a server before version 1.2.
inline std::string for_old_server(std::string sql) {
    const std::string suffix = "_nowait";
    if (const std::size_t at = sql.find(suffix); at != std::string::npos)
        sql.erase(at, suffix.size());
    return without_waiting(sql);
}

} // namespace pg_lease::detail

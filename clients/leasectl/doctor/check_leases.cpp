// Finds leases that need attention.

#include "leasectl/db/statements.hpp"
#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/quoting.hpp"

namespace leasectl {

namespace {

// Returns a row if a million leases are idle, with the most common prefix in a sample of their
// names. A prefix ends with a separator, or before a final number. Of those that are about equally
// common, the longest one has the fewest names of jobs, but one with a year would soon be outdated.
// NULL: no prefix has a tenth of the names.
constexpr const char *idle_prefix_query = R"(
    WITH sample AS (
        SELECT * FROM (SELECT name, row_number() OVER () AS number FROM @.leases
                       WHERE state IN ('free', 'expired') LIMIT 1000000) AS idle
        WHERE (1000000 - number) % 997 = 0
    ), prefixes AS (
        SELECT prefix, count(*) FROM sample, generate_series(1, length(name) - 1) AS i, left(name, i) AS prefix
        WHERE prefix ~ '[[:punct:] ]$' OR prefix = rtrim(name, '0123456789')
        GROUP BY prefix
    )
    SELECT (SELECT prefix FROM prefixes WHERE count >= 100 AND count >= 0.9 * (SELECT max(count) FROM prefixes)
            ORDER BY prefix ~ '[0-9]{4}', length(prefix) DESC, count DESC, prefix LIMIT 1)
    FROM sample WHERE number = 1000000)";

} // namespace

void Examination::margins() {
    const std::vector<Record> rows =
        read(may_read(table("dist_lock")) ? sql::low_margins_in_table : sql::low_margins_in_view);
    warn_each("margins", rows,
              "at least a third of the TTL was left at each renewal in the last 7 days",
              [this](const Record &lease) {
                  return "UPDATE " + table("dist_lock") +
                         " SET min_margin = NULL WHERE name = " + sql_literal(*lease["name"]);
              });
}

void Examination::fences() {
    warn_each("fences", read(sql::long_fences),
              "no transaction has fenced or locked a lease for more than a minute");
}

void Examination::expired() {
    warn_each("expired", read(sql::abandoned_leases),
              "no lease expired in the last 7 days without a new holder", [](const Record &lease) {
                  return "leasectl run " + shell_operands({*lease["name"]}) + " true";
              });
}

void Examination::idle_names() {
    for (const Record &row : probe(idle_prefix_query))
        hint("purge", std::string("at least 1,000,000 leases are idle") +
                          (row.value() ? "" : ", and their names have no common prefix") +
                          "; to delete single-use names, run this every minute: "
                          "leasectl purge --prefix " +
                          (row.value() ? shell_word(*row.value()) : "PREFIX") +
                          " --older-than 10min");
}

} // namespace leasectl

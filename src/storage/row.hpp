// Converts between a row of dist_lock and the Row that core/ uses.
#ifndef LEASE_STORAGE_ROW_HPP
#define LEASE_STORAGE_ROW_HPP

#include "core/tenure.hpp"
#include "storage/table.hpp"

namespace lease {

// The texts of the result are in the tuple, or in a detoasted copy in the current memory context. A
// value that was set manually and that no lease can have becomes NULL.
Row row_from_tuple(Table &table, HeapTuple tuple);

// Reads only owner and expiry, which is much faster.
Row owner_and_expiry_from_tuple(const Table &table, HeapTuple tuple);

// Returns an empty name for NULL, which is possible only if an administrator has altered the table.
std::string_view name_from_tuple(const Table &table, HeapTuple tuple);

// Puts all columns except the name into `values` and `nulls` of the table.
void fill_values(Table &table, const Row &row);

// Returns the bytes of a text datum. Detoasts it in the current memory context if necessary.
inline std::string_view text_view(Datum datum) {
    const text *value = DatumGetTextPP(datum);
    return {VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value)};
}

// Creates a text datum in the current memory context.
Datum text_datum(std::string_view text);

} // namespace lease

#endif

// Reads and checks the arguments of SQL functions.
// Invariant: each function reads all of its arguments before it does anything else.
#ifndef LEASE_ENTRY_ARGUMENTS_HPP
#define LEASE_ENTRY_ARGUMENTS_HPP

#include "core/tenure.hpp"
#include "lease/names.hpp"

namespace lease {

// Returns a name or an owner, which has 1 to 255 bytes. `what` names the argument in messages.
// Errors: 22004 for NULL, 22023 for another length.
std::string_view text_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns a text of at most `max_length` bytes, or nothing for NULL. Errors: 22023 if it is longer.
std::optional<std::string_view> optional_text_argument(FunctionCallInfo fcinfo, int argno,
                                                       const char *what, std::size_t max_length);

// Returns a ttl. Errors: 22004 for NULL; 22023 for zero, negative and infinite values, for months,
// and above lease.max_ttl; 22008 if it is out of range.
Usec ttl_argument(FunctionCallInfo fcinfo, int argno);

// Returns the minimum time between grant and next grant, or nothing for NULL. Errors: 22023 for
// negative and infinite values, for months, and above lease.max_ttl; 22008 if it is out of range.
std::optional<Usec> keep_argument(FunctionCallInfo fcinfo, int argno);

// Returns a waiting or idle time. `what` names the argument in messages. A month has 30 days. A
// value that is out of range becomes the longest possible time. Errors: 22004 for NULL, 22023 for
// negative values.
Usec wait_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns a token, or nothing for NULL.
std::optional<std::int64_t> token_argument(FunctionCallInfo fcinfo, int argno);

// Returns a token. Errors: 22004 for NULL.
std::int64_t required_token_argument(FunctionCallInfo fcinfo, int argno);

// Returns the elements of an array. Errors: 22004 if the array is NULL.
struct Elements {
    int count;
    Datum *values;
    bool *nulls;
};
Elements array_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Does the same for an array whose elements may each need a gate. Errors: also 22023 for several
// dimensions, and 53200 for more than max_gates() elements.
Elements batch_array_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns the elements as names or owners. Errors: those of text_argument().
Names checked_texts(const Elements &elements, const char *what);

// Return an element as a ttl, keep, name or owner. Return nothing for NULL, and if a call for one
// lease would raise an error for it.
std::optional<Usec> ttl_if_valid(const Elements &ttls, int index);
std::optional<Usec> keep_if_valid(const Elements &keeps, int index);
std::optional<std::string_view> text_if_valid(const Elements &texts, int index);

// Returns an array of names. Errors: 22004 if the array is or contains NULL, 22023 as for a name.
Names names_argument(FunctionCallInfo fcinfo, int argno);

// Returns the result of a procedure with one INOUT parameter.
Datum inout_record(const char *parameter, Oid type, std::optional<Datum> value);

// The same for a parameter of type bigint.
Datum inout_record(const char *parameter, std::optional<std::int64_t> value);

// Return an array of names, and an array with the token of each given name.
Datum name_array(const Names &names);
Datum token_array(const SortedNames &names, const std::int64_t *tokens);

} // namespace lease

#endif

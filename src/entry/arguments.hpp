// Reads and validates the arguments of SQL functions, and builds their results. Throughout, `what`
// is the argument's name in error messages.
// Invariant: each SQL function reads all its arguments before it touches a lease.
#ifndef LEASE_ENTRY_ARGUMENTS_HPP
#define LEASE_ENTRY_ARGUMENTS_HPP

#include "lease/claim.hpp"
#include "lease/names.hpp"

namespace lease {

// Returns a lease name or an owner. Errors: 22004 for NULL; 22023 unless it has 1 to 255 bytes.
std::string_view text_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns nullopt for NULL. Errors: 22023 if the string exceeds `max_length` bytes.
std::optional<std::string_view> optional_text_argument(FunctionCallInfo fcinfo, int argno,
                                                       const char *what, std::size_t max_length);

// Errors: 22004 for NULL; 22023 if the interval is zero, negative or infinite, has months, or
// exceeds lease.max_ttl or ten years.
Usec ttl_argument(FunctionCallInfo fcinfo, int argno);

// Reads a release's `keep`, the minimum time from one acquisition to the next. Like ttl_argument(),
// but accepts zero and NULL.
std::optional<Usec> keep_argument(FunctionCallInfo fcinfo, int argno);

// Reads a timeout or idle time with timeout_from_interval(). Errors: 22004 for NULL; 22023 if it is
// negative.
Usec wait_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns nullopt for NULL.
std::optional<std::int64_t> token_argument(FunctionCallInfo fcinfo, int argno);

// Passing new_tenure_token in the INOUT parameter `token` asks for a new tenure instead of a
// renewal. Other values are ignored, because drivers send them as placeholders.
inline bool wants_new_tenure(FunctionCallInfo fcinfo, int argno) {
    return token_argument(fcinfo, argno) == new_tenure_token;
}

// Errors: 22004 for NULL.
std::int64_t required_token_argument(FunctionCallInfo fcinfo, int argno);

// A deconstructed array. array_argument() raises 22004 if the array itself is NULL.
struct Elements {
    int count;
    Datum *values;
    bool *nulls;
};
Elements array_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// For an array whose elements may each need a gate. Additional errors: 22023 if it is
// multidimensional; 53200 for more than max_gates() elements.
Elements batch_array_argument(FunctionCallInfo fcinfo, int argno, const char *what);

// Returns the elements as names or owners. Errors: those of text_argument().
Names checked_texts(const Elements &elements, const char *what);

// These validate one element of a batch. They return nullopt for NULL or an invalid value, so that
// one bad element does not fail the whole batch.
std::optional<Usec> ttl_if_valid(const Elements &ttls, int index);
std::optional<Usec> keep_if_valid(const Elements &keeps, int index);
std::optional<std::string_view> text_if_valid(const Elements &texts, int index);

// Returns an array of names. Errors: 22004 if the array is or contains NULL, 22023 as for a name.
Names names_argument(FunctionCallInfo fcinfo, int argno);

// Returns the result of a procedure with one INOUT parameter.
Datum inout_record(const char *parameter, Oid type, std::optional<Datum> value);

// Shorthand for a parameter of type bigint.
Datum inout_record(const char *parameter, std::optional<std::int64_t> value);

// These build result arrays. token_array() maps the tokens back to the caller's order of names.
Datum name_array(const Names &names);
Datum token_array(const SortedNames &names, const std::int64_t *tokens);

} // namespace lease

#endif

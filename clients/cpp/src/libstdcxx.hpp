// Works around a bug in libstdc++. No other file uses a private name of the standard library.
// Invariant: only <, >, <=, >= and <=> between an OptionalDuration and another optional need this.
#pragma once

#include "options.hpp"

// These versions, which include that of Debian 12, treat a class derived from std::optional as a
// plain value. The constraint of their operator<=> then depends on itself (LWG 3746), which no
// overload can prevent.
#if defined(_GLIBCXX_RELEASE) && _GLIBCXX_RELEASE >= 12 && _GLIBCXX_RELEASE <= 14
template <> inline constexpr bool std::__is_optional_v<pg_lease::OptionalDuration> = true;
#endif

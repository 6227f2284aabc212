// Works around a bug in libstdc++. No other file uses a private name of the standard library.
// Invariant: only <, >, <=, >= and <=> between an OptionalDuration and another optional need this.
#pragma once

#include "options.hpp"

// In C++20, these versions treat a class derived from std::optional as a plain value. The
// constraint of their operator<=> then depends on itself (LWG 3746), which no overload can prevent.
#if __cplusplus >= 202002L && defined(_GLIBCXX_RELEASE)
#if _GLIBCXX_RELEASE >= 12 && _GLIBCXX_RELEASE <= 14
template <> inline constexpr bool std::__is_optional_v<pg_lease::OptionalDuration> = true;
#endif
#endif

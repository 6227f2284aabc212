// Handles a callback whose result stands for work that has not finished.
// Invariant: run() neither releases the lease nor records a success before that work has finished.
#pragma once

#include <type_traits>
#include <utility>

namespace pg_lease::detail {

// Tells whether Expression is valid for a value of that type.
template <template <class> class Expression, class T, class = void>
inline constexpr bool is_valid = false;
template <template <class> class Expression, class T>
inline constexpr bool is_valid<Expression, T, std::void_t<Expression<T>>> = true;

template <class T>
using AsFuture =
    decltype(std::declval<T &>().valid(), std::declval<T &>().wait(), std::declval<T &>().get());
template <class T> using AsFutures = AsFuture<decltype(*std::declval<T &>().begin())>;
template <class T> using AsCoroutine = typename std::decay_t<T>::promise_type;
template <class T> using AsAwaitable = decltype(std::declval<T &>().await_ready());

template <class T>
inline constexpr bool is_coroutine = is_valid<AsCoroutine, T> || is_valid<AsAwaitable, T>;
template <class T>
inline constexpr bool is_pending =
    is_valid<AsFuture, T> || is_valid<AsFutures, T> || is_coroutine<T>;

// Waits for a future or a container of futures, and then throws the first of their exceptions.
template <class Result> void await_result(Result &&result) {
    if constexpr (is_valid<AsFuture, Result>) {
        if (result.valid())
            result.get();
    } else if constexpr (is_valid<AsFutures, Result>) {
        for (auto &each : result)
            if (each.valid())
                each.wait();
        for (auto &each : result)
            await_result(each);
    } else {
        static_assert(!is_coroutine<Result>,
                      "the callback of run() is a coroutine, which would not finish under the "
                      "lease: wait for it inside an ordinary callback");
    }
}

} // namespace pg_lease::detail

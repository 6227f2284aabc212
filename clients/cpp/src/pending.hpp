// Handles a callback whose result stands for work that has not finished.
// Invariant: run() neither releases the lease nor records a success before that work has finished.
#pragma once

#include <type_traits>
#include <utility>

namespace pg_lease::detail {

template <class T>
concept Future = requires(T &future) {
    future.valid();
    future.wait();
    future.get();
};
template <class T>
concept Futures = Future<decltype(*std::declval<T &>().begin())>;
template <class T>
concept Awaitable = requires(T &awaitable) {
    awaitable.await_ready();
};
template <class T>
concept Coroutine = Awaitable<T> || requires {
    typename std::decay_t<T>::promise_type;
};
template <class T>
concept Unfinished = Future<T> || Futures<T> || Coroutine<T>;

// Waits for a future or a container of futures, and then throws the first of their exceptions.
template <class Result> void await_result(Result &&result) {
    if constexpr (Future<Result>) {
        if (result.valid())
            result.get();
    } else if constexpr (Futures<Result>) {
        for (auto &each : result)
            if (each.valid())
                each.wait();
        for (auto &each : result)
            await_result(each);
    } else {
        static_assert(!Coroutine<Result>,
                      "the callback is a coroutine, which would not finish under the "
                      "lease: wait for it inside an ordinary callback");
    }
}

} // namespace pg_lease::detail

"""Checks the functions that are passed to `run` and `exclusive`.

Invariant: a function whose body would run without the lease, or not at all, raises TypeError.
The futures that it returns finish under the lease.
"""

import inspect
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from functools import partial
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from ._tenure import Names, checked_names

_PARENTHESES = 'exclusive needs parentheses and a name, as in @leases.exclusive("report")'
# These methods mark a task of Celery, Huey, Dramatiq, Taskiq, Procrastinate and Django.
_TASK_MARKS = {"apply_async", "call_local", "send_with_options", "kiq", "defer_async", "aenqueue"}
_RAY_MARKS = {"remote", "options", "bind"}  # Each of these alone is a common name.


def require_plain(work: object) -> None:
    """Rejects a function whose body would run after the release."""
    if not callable(work):
        raise TypeError(f"the callback must be a function, not {type(work).__name__}")
    if _flags(work) & (inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        raise TypeError("the callback must be a plain function: async functions need pg_lease.aio")


def require_async(work: object) -> None:
    """Accepts a plain function too, because it may return an awaitable, as a lambda does."""
    if not callable(work):
        raise TypeError(f"the callback must be an async function, not {type(work).__name__}")
    flags = _flags(work)
    is_generator = flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR)
    if is_generator and not flags & inspect.CO_ITERABLE_COROUTINE:
        raise TypeError("the callback must be an async function, not a generator")


def require_awaitable(result: object) -> None:
    if not inspect.isawaitable(result):
        kind = type(result).__name__
        raise TypeError(f"the callback must be an async function, but it returned {kind}")


def _flags(work: object) -> int:
    while isinstance(work, partial):
        work = work.func
    return getattr(getattr(work, "__code__", None), "co_flags", 0)


def work_in(result: object, *futures: type[Any]) -> list[Any]:
    """Returns the futures in a callback's result. Rejects unstarted work."""
    if result is None:
        return []
    parts = result if isinstance(result, list | tuple | set) else (result,)
    if coroutines := [each for each in parts if isinstance(each, CoroutineType)]:
        for each in coroutines:
            each.close()
        raise TypeError("the callback returned a coroutine, which needs await and pg_lease.aio")
    if isinstance(result, AsyncGeneratorType | map) or (
        isinstance(result, GeneratorType) and inspect.getgeneratorstate(result) == "GEN_CREATED"
    ):
        raise TypeError(
            "the callback returned a generator, which would run without the lease:"
            " consume it inside the callback"
        )
    return [each for each in parts if isinstance(each, futures)]


def wait_for_work(result: object) -> None:
    """Waits for all futures in a callback's result, and then raises the first error."""
    if futures := work_in(result, Future):
        for future in futures:
            with suppress(CancelledError):
                future.exception()
        for future in futures:
            future.result()


def deferred_body(result: object) -> object:
    """Returns what `work_in` has to check. A lazy expression is an ordinary result."""
    is_expression = inspect.isgenerator(result) and result.__name__ == "<genexpr>"
    return None if is_expression or isinstance(result, map) else result


def naming(name: Names | Callable[..., Names]) -> Callable[..., Names]:
    """Returns the function that names the leases for each call of a decorated function."""
    if _has_task(name):
        raise TypeError(f"{_PARENTHESES}, and belongs below the decorator of a task queue")
    if callable(name):
        return name
    names = checked_names(name)  # An iterator would be empty on the second call.
    return lambda *args, **kwargs: names


def decorator[F, W](name: object, wrap: Callable[[F], W]) -> Callable[[F], W]:
    """Returns a decorator that checks its argument before it calls `wrap`.

    Without parentheses, the application's function becomes `name`, and this decorator takes its
    place. It then receives the arguments of the job, such as the task itself.
    """

    def decorate(*arguments: Any, **keywords: Any) -> W:
        function = arguments[0] if len(arguments) == 1 and not keywords else None
        if callable(function) and not _has_task(function):
            return wrap(arguments[0])
        order = "put @leases.exclusive(..) below the decorator of a task queue"
        raise TypeError(f"{_PARENTHESES}; {order}" if callable(name) else order)

    return decorate


def _has_task(work: Any) -> bool:
    """Also finds a task below other decorators."""
    return _is_task(inspect.unwrap(work, stop=_is_task))


def _is_task(work: object) -> bool:
    """Workers run the function inside a task, and never see a wrapper around it."""
    # Celery's proxy reports the class of its task.
    names = {*dir(work.__class__), *getattr(work, "__dict__", ())}
    return not names.isdisjoint(_TASK_MARKS) or names >= _RAY_MARKS

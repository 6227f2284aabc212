"""The object that takes leases: the form for threads, and what asyncio shares with it."""

import difflib
import functools
import inspect
import json
import math
import os
import threading
import weakref
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, ParamSpec, Self, TypedDict, TypeVar, Unpack

from . import _timeouts as timeouts
from ._acquisition import Acquisition
from ._clock import clock
from ._components import Components, stop_thread_if_exiting
from ._db.pools import source_for
from ._db.session import Session
from ._db.statements import RELEASE_ALL
from ._errors import Error, NotAcquired, for_caller
from ._events import Event
from ._lease import Lease
from ._runs import Period, Run
from ._tenure import Names, Tenure, checked_names
from ._timeouts import Seconds, Timing

P = ParamSpec("P")
R = TypeVar("R")

_CLOSED = "the Leases object is closed"
_starting: dict[int, Any] = {}  # a lock for each process, because fork() can copy a locked one


class RunOptions(TypedDict, total=False):
    """The keyword arguments of `Leases.run`."""

    keep: Seconds | None
    grace: Seconds | None
    once_per: Period | None
    zone: str | None
    start: Period | None
    once: str | None
    attempts: int | None


def checked(
    ttl: Seconds,
    wait: Seconds | None,
    keep: Seconds | None = None,
    grace: Seconds | None = None,
    **options: Any,
) -> tuple[Timing, Run | None]:
    for unknown in options.keys() - RunOptions.__optional_keys__ if options else ():
        similar = difflib.get_close_matches(unknown, ["ttl", "wait", *RunOptions.__annotations__])
        hint = f": did you mean {similar[0]}?" if similar else ""
        raise TypeError(f"unknown option {unknown}{hint}")
    return Timing.checked(ttl, wait, keep, grace), Run.checked(**options) if options else None


def not_acquired(tenure: Tenure) -> NotAcquired:
    return NotAcquired(f"not available: {tenure.title}")


def require_done(result: object) -> None:
    """Refuses the result of work whose body has not run, and would run after the release."""
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError("the work has returned a coroutine, which needs await and pg_lease.aio")
    if isinstance(result, AsyncGeneratorType) or (
        isinstance(result, GeneratorType) and inspect.getgeneratorstate(result) == "GEN_CREATED"
    ):
        raise TypeError("the work has returned a generator, which would run without the lease")


def deferred_body(result: object) -> object:
    """Returns what `require_done` has to check of the result of a decorated function."""
    return None if inspect.isgenerator(result) and result.__name__ == "<genexpr>" else result


def naming(name: Names | Callable[..., Names]) -> Callable[..., Names]:
    """Returns the function that names the leases for each call of a decorated function."""
    if callable(name):
        return name
    names = checked_names(name)  # an iterator would be empty at the second call
    return lambda *args, **kwargs: names


class BaseLeases:
    _has_loop = False

    def __init__(
        self,
        dsn: Any = "",
        *,
        connections: int = 4,
        waits: int | None = None,
        on_event: Callable[[Event], object] | None = None,
    ) -> None:
        """Connects at the first call, and again in a child of fork().

        dsn: One of these:
            - A connection string of libpq, or a URL of SQLAlchemy. Without one, PGHOST,
              PGDATABASE and so on count.
            - A function that returns a new connection of psycopg 3 or psycopg2.
            - `django.db.connection`, or another of `connections`.
            - A pool of psycopg_pool, or a ThreadedConnectionPool of psycopg2.
            - An engine from `create_engine()` of SQLAlchemy.
            The library opens its own connections, with the settings and hooks of a pool. It
            borrows from a subclass or proxy of a pool, for a minute after a login has failed or
            was slow, and under a tight CONNECTION LIMIT: one of which less than half would be
            free with the pool fully connected. Hooks run outside the context of a request.
        connections: At most so many tries and releases run at a time. Renewals use one more.
        waits: At most so many names are awaited on the server, each with a connection. Others
            are tried every 0.1 s, without a place in the queue of the server. With a pool, the
            default is less than half of its size. Else it is 4, and more while the server is less
            than half full, except behind a pooler or under a CONNECTION LIMIT.
        on_event: Gets an `Event` for each grant, release, loss and renewal, in a thread of its
            own. Beyond 30,000 events that wait, new ones are dropped with a warning.
        """
        if not isinstance(connections, int) or connections < 1:
            raise ValueError("connections must be a whole number, at least 1")
        if waits is not None and (not isinstance(waits, int) or waits < 0):
            raise ValueError("waits must be None or a whole number, at least 0")
        if on_event and (not callable(on_event) or inspect.iscoroutinefunction(on_event)):
            raise TypeError("on_event must be a plain function")
        self._source = source = source_for(dsn)
        if source.needs_loop and not self._has_loop:
            raise TypeError("an AsyncConnectionPool needs pg_lease.aio.Leases")
        self._new_components = functools.partial(Components, source, connections, waits, on_event)
        self._is_closed = False
        self._by_process: dict[int, Components] = {}  # a child must not close those of its parent
        # These components still serve the leases of an earlier role.
        self._retired: list[weakref.ref[Components]] = []

    def _components(self) -> Components:
        if self._is_closed:
            raise Error(_CLOSED)
        pid = os.getpid()
        components = self._by_process.get(pid)
        if components and not components.retire_if_superseded():
            return components
        with _starting.setdefault(pid, threading.RLock()):
            if self._by_process.get(pid, components) is components:
                if components:
                    alive = [ref for ref in self._retired if ref()]
                    self._retired = [*alive, weakref.ref(components)]
                self._by_process[pid] = self._new_components()
            return self._by_process[pid]

    def _all_components(self) -> list[Components]:
        """Returns those of this process."""
        known = {self._by_process.get(os.getpid()), *(ref() for ref in self._retired)}
        return [components for components in known if components and components.pid == os.getpid()]

    def _prepare(
        self, name: Names, timing: Timing, run: Run | None, caller: object
    ) -> tuple[Components, Acquisition]:
        """Has no effect yet, so the caller can arrange for `abandon` first."""
        stop_thread_if_exiting()
        self._source.note_caller()
        components = self._components()
        return components, components.prepare(name, timing, run, caller)

    def _is_granted(self, components: Components, acquisition: Acquisition) -> bool:
        """Returns the outcome of an acquisition that is done, or raises its error."""
        tenure = acquisition.tenure
        if acquisition.error:
            raise acquisition.error
        if tenure.was_held:
            components.note_held(tenure)
            if components.releases.is_closed:
                tenure.lose(_CLOSED)
        elif acquisition.is_given_up:
            stop_thread_if_exiting()
            raise Error(_CLOSED)
        return tenure.was_held

    def _call(self, job: Callable[[Session, float], str | None]) -> str | None:
        try:
            return self._components().call(job)
        except Error as error:
            raise for_caller(error) from None

    def _release_all(self, owner: str) -> list[str]:
        """Is not repeated after an error, because the second answer could miss released names."""
        params = {"owner": owner}
        names = self._call(lambda session, until: session.query(RELEASE_ALL, params, until))
        return list(json.loads(names or "[]"))

    def _close(self) -> None:
        self._is_closed = True
        self._end_components(_CLOSED)

    def _end_components(self, reason: str) -> None:
        ending, self._retired = self._all_components(), []
        self._by_process.pop(os.getpid(), None)
        for components in ending:
            components.close(reason)
        for components in ending:
            components.wait_after_close()


def _require_plain(work: object) -> None:
    """Refuses a function whose body would run after the release."""
    if not callable(work):
        raise TypeError(f"the work must be a function, not {type(work).__name__}")
    flags = getattr(getattr(work, "__code__", None), "co_flags", 0)
    if flags & (inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        raise TypeError("the work must be a plain function: async functions need pg_lease.aio")


class Leases(BaseLeases):
    """Takes leases in one database. One object serves all threads of a program."""

    __module__ = "pg_lease"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def run(
        self,
        name: Names,
        work: Callable[[Lease], object],
        ttl: Seconds = 30,
        wait: Seconds | None = 0,
        **options: Unpack[RunOptions],
    ) -> bool:
        """Runs `work(lease)` while this process holds the lease.

        Returns false if the lease was not available within `wait`, else true. Raises Lost if the
        lease was lost before the work ended. `acquire` describes `ttl`, `wait`, `keep` and `grace`.

        With `once_per` or `once`, the call also returns false if the work is done, or if its
        attempts are used up. The view `lease_runs` shows each run. An error of the work is a
        failed run, with its text as the detail.

        once_per: The length of a period: seconds, a timedelta, or an interval such as "1 month".
        zone: The time zone of periods over an hour, such as "Europe/Berlin".
        start: Moves the beginning of the periods, for example by "3 hours".
        once: The key of work that is done only once, such as "release-42".
        attempts: So many runs may start for a key or period. The default is 1.
        """

        def run_callback(lease: Lease) -> bool:
            with lease:
                lease._begin_callback()
                outer = Lease._current.get(None)
                try:
                    Lease._current.set(lease)
                    require_done(work(lease))
                finally:
                    Lease._current.set(outer)
            return True

        _require_plain(work)
        return self._acquire(name, *checked(ttl, wait, **options), run_callback) is True

    def exclusive(
        self,
        name: Names | Callable[..., Names],
        ttl: Seconds = 30,
        wait: Seconds | None = 0,
        **options: Unpack[RunOptions],
    ) -> Callable[[Callable[P, R]], Callable[P, R | None]]:
        """Decorates a function, so that each call goes through `run`.

        The call returns the result of the function, or None if the function has not run. `name`
        may be a function of the same arguments. `Lease.current()` returns the lease.
        """
        name_of = naming(name)
        checked(ttl, wait, **options)

        def decorate(function: Callable[P, R]) -> Callable[P, R | None]:
            _require_plain(function)

            @functools.wraps(function)
            def call(*args: P.args, **kwargs: P.kwargs) -> R | None:
                def work(_: Lease) -> object:
                    results.append(function(*args, **kwargs))
                    return deferred_body(results[0])

                results: list[R] = []
                has_run = self.run(name_of(*args, **kwargs), work, ttl, wait, **options)
                return results[0] if has_run else None

            return call

        return decorate

    def try_acquire(
        self,
        name: Names,
        ttl: Seconds = 30,
        *,
        keep: Seconds | None = None,
        grace: Seconds | None = None,
    ) -> Lease | None:
        """Takes the lease if it is available now. Else returns None.

        Use the result in `with`. A lease whose object is dropped is released, with a warning.
        """
        lease = self._acquire(name, *checked(ttl, 0, keep, grace), lambda lease: lease)
        return lease if isinstance(lease, Lease) else None

    def acquire(
        self,
        name: Names,
        ttl: Seconds = 30,
        wait: Seconds | None = None,
        *,
        keep: Seconds | None = None,
        grace: Seconds | None = None,
        stop: Callable[[], object] | None = None,
    ) -> Lease:
        """Waits in the queue for the lease. Raises NotAcquired after `wait`.

        All times are in seconds or a timedelta.

        name: With several names, the call takes all of these leases, or none.
        ttl: If this process dies, the lease expires after that time.
        wait: None waits without limit, also while the server restarts. An exception of a signal
            handler ends the wait.
        keep: No other owner gets the lease until that time after the grant.
        grace: The time that a step of the work needs to end. The loss is told so much earlier.
        stop: Is called every 0.1 s during the wait. If it returns true, the call raises
            NotAcquired, within about two seconds even if the server does not respond.
        """
        lease = self._acquire(name, *checked(ttl, wait, keep, grace), lambda lease: lease, stop)
        if isinstance(lease, Tenure):
            raise not_acquired(lease)
        return lease

    def release_all(self, owner: str) -> list[str]:
        """Releases all leases of an owner, and returns their names.

        This does not stop the work of that owner. Fails after five seconds without an answer.
        """
        return self._release_all(owner)

    def close(self) -> None:
        """Refuses new calls, ends the waits with Error, and tells running work of a loss.

        Waits at most five seconds for releases in the background. A lease stays held until its
        work has ended. After the last release, the object has no thread and no connection.
        """
        self._close()

    def _acquire(
        self,
        name: Names,
        timing: Timing,
        run: Run | None,
        use: Callable[[Lease], R],
        stop: Callable[[], object] | None = None,
    ) -> R | Tenure:
        """Returns the result of `use`, or the tenure if the lease was not acquired.

        A signal handler can raise between any two lines. That leaves no lease behind.
        """
        components, acquisition = self._prepare(name, timing, run, threading.current_thread())
        tenure = acquisition.tenure
        try:
            components.start(acquisition, may_block=not stop)  # this thread has to poll `stop`
            while not acquisition.done.wait(clock() + timeouts.POLL_INTERVAL if stop else math.inf):
                if stop and stop():
                    raise not_acquired(tenure)
            if not self._is_granted(components, acquisition):
                return tenure
            return use(Lease(tenure, components.releases))
        except BaseException as error:
            if not tenure.release_is_running and tenure.is_local:
                acquisition.abandon(error)
                tenure.may_return.wait(clock() + timeouts.CANCEL_TIMEOUT)
            raise

"""The loop of `schedule`, which threads and asyncio share.

The loop is a generator that runs in the caller's thread or task, and never waits. It yields each
`Step` that the caller has to wait for, and each `ScheduledRun` that the caller has to attempt.

Invariant: the server decides when an attempt starts, and decides again under the lease.
"""

import threading
from collections.abc import Callable, Generator
from functools import partial
from typing import NamedTuple

from . import _timeouts as timeouts
from ._clock import clock
from ._components import Components
from ._db import sql
from ._db.drivers import Arguments
from ._db.session import Session
from ._errors import Error, for_caller, is_permanent, log, one_line, sqlstate
from ._runs import Period, Run, as_interval
from ._steps import Pause, Step
from ._timeouts import Seconds, Timing
lazy from ._leases import BaseLeases  # That module imports this one.

_NEEDS_UPDATE = (
    "schedule needs lease 1.12 or later:"
    " run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql"
)

type Loop[T] = Generator[Step | ScheduledRun, None, T]


class ScheduledRun(Run):
    """One attempt of a schedule. The caller stores what it raises in `error`."""

    _START = sql.SCHEDULE_START

    def __init__(self, options: Arguments, key: str) -> None:
        super().__init__(options, key)
        self.is_periodic = True
        self.error: BaseException | None = None
        self.ends_schedule = False  # The schedule raises `error` even if the job has caused it.
        self._thread = threading.get_ident()

    def wrap_job[L, R](
        self, work: Callable[[L], R], check: Callable[[R], object]
    ) -> Callable[[L], R]:
        """Wraps the job to check its result, because no retry cures the wrong kind of function."""

        def job(lease: L) -> R:
            result = work(lease)
            try:
                check(result)
            except TypeError:
                self.ends_schedule = True
                raise
            return result

        return job

    def interrupt(self) -> None:
        self.is_interrupted = True

    def delays_close(self) -> bool:
        """The job cannot stop while its own thread is in close(), as in a signal handler."""
        return threading.get_ident() != self._thread


class _Decision(NamedTuple):
    """The columns of `schedule_next`."""

    is_due: bool
    key: str
    seconds: float
    warning: str | None
    open_key: str | None


class _Failure(Exception):
    """Wraps an error of the database, to tell it from one of `stop` or a signal handler."""

    def __init__(self, error: BaseException) -> None:
        self.error = error


class Schedule:
    """The state of one call of `schedule`. It has no lock, because only its caller uses it."""

    def __init__(
        self,
        leases: BaseLeases,
        name: str,
        *,
        once_per: Period,
        attempts: int,
        zone: str | None,
        start: Period | None,
        retry_after: Period | None,
        within: Period | None,
        ttl: Seconds,
        grace: Seconds | None,
        stop: Callable[[], object] | None,
    ) -> None:
        """Validates the types of the options. The server checks their values."""
        if not isinstance(name, str):
            raise TypeError(f"the name of a schedule must be a str, not {type(name).__name__}")
        if once_per is None or attempts is None:
            raise TypeError("schedule() needs the options once_per and attempts")
        self.timing = Timing.checked(ttl, 0, None, grace)
        run = Run.checked(once_per, zone, start, None, attempts)
        assert run
        self._options = {**run.options, "name": name}
        for option, limit in ("retry_after", retry_after), ("within", within):
            self._options[option] = None if limit is None else as_interval(option, limit)
        self._leases = leases
        self._name = name
        self._stop = stop
        self._is_stopped = False
        self._has_started = False  # A pass has succeeded, so no error ends the loop.
        self._open_key: str | None = None
        self._last_warning: str | None = None
        self._last_error: str | None = None
        self._backoff = 0.0
        self._components()  # This fails if the object is closed.

    def has_ended(self) -> bool:
        self._is_stopped = self._is_stopped or bool(self._stop and self._stop())
        return self._is_stopped or self._leases._is_closed

    def loop(self) -> Loop[None]:
        while not self.has_ended():
            try:
                if pause := (yield from self._pass()):
                    components = self._components()
                    timer = components.process.timer
                    yield from self._perform(components, Pause(timer, clock() + pause))
            except Error:
                if not self.has_ended():  # The end makes the library's calls fail.
                    raise

    def _pass(self) -> Loop[float]:
        """Asks the server, makes an attempt if one is due, and returns how long to sleep."""
        try:
            decision = yield from self._ask()
            is_refused = decision.is_due and not (yield from self._attempt(decision.key))
        except _Failure as failure:
            error = failure.error
        else:
            self._last_error = None
            if is_refused:
                return self._next_backoff()
            self._has_started, self._backoff = True, 0
            return 0 if decision.is_due else decision.seconds
        if self.has_ended():
            return 0
        if not self._has_started and is_permanent(error):
            raise for_caller(error)
        if (message := one_line(error)) != self._last_error:
            log.warning('could not schedule lease "%s", retrying: %s', self._name, message)
        self._last_error = message
        return self._next_backoff()

    def _next_backoff(self) -> float:
        doubled = max(2 * self._backoff, timeouts.SCHEDULE_BACKOFF)
        self._backoff = min(doubled, timeouts.MAX_SCHEDULE_BACKOFF)
        return self._backoff

    def _ask(self) -> Loop[_Decision]:
        components = self._components()
        call = components.new_call(partial(self._fetch_decision, self._open_key), self.timing)
        yield from self._perform(components, call)
        if not (decision := call.result) or self.has_ended():
            raise _Failure(call.error or Error("the call was cancelled"))
        if decision.warning and decision.warning != self._last_warning:
            log.warning("%s", decision.warning)
        self._last_warning, self._open_key = decision.warning, decision.open_key
        return decision

    def _fetch_decision(self, open_key: str | None, session: Session) -> _Decision:
        """Runs in a thread of the library."""
        until, arguments = clock() + self.timing.attempt_timeout, {"open_key": open_key}
        session.require(until, is_run=True)
        try:
            row = session.fetch(sql.SCHEDULE_NEXT, self._options | arguments, until)
        except Exception as error:
            if sqlstate(error) == "42883":
                raise Error(_NEEDS_UPDATE, "42704") from error
            raise
        due, key, pause, warning, open_key = row
        return _Decision(due == "t", str(key), float(pause or 0), warning, open_key)

    def _attempt(self, key: str) -> Loop[bool]:
        """Returns whether the attempt has started."""
        run = ScheduledRun(self._options, key)
        yield run
        error = run.error
        is_final = run.ends_schedule or _is_exit(error)
        # A cancellation can still arrive during the release that follows a success.
        if run.attempt and error is not None and (run.failure or not is_final):
            what = f'attempt {run.attempt} of key "{key}" of lease "{self._name}"'
            log.error("%s has failed: %s", what, one_line(error), exc_info=error)
        if error is None or (run.attempt and not is_final):
            return bool(run.attempt)
        if isinstance(error, Exception) and (run.acquisition_error or isinstance(error, Error)):
            raise _Failure(run.acquisition_error or error)
        raise error

    def _perform(self, components: Components, step: Step) -> Loop[None]:
        """Lets the caller wait for a step, and aborts that if the caller leaves the loop."""
        try:
            components.start_step(step)
            if not self._leases._is_closed:  # close() may have missed new components.
                yield step
        finally:
            if not step.is_set:
                step.abort()

    def _components(self) -> Components:
        """Each step asks again, because the application may have switched roles."""
        self._leases._source.note_caller()
        return self._leases._components()


def _is_exit(error: BaseException | None) -> bool:
    """Returns whether the error is meant to end the thread, or under gevent the greenlet."""
    is_kill = type(error).__name__ == "GreenletExit"
    return is_kill or isinstance(error, KeyboardInterrupt | SystemExit)

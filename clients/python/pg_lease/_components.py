"""Creates the components of a Leases object in one process, and ends them.

Invariant: a lease is never released under running code, neither by close() nor at exit. Tenures
refer to this object until they end, and components never do, so the threads and connections go away
with the Leases object and its last lease.
"""

import atexit
import os
import sys
import threading
import weakref
from collections.abc import Callable
from functools import partial

from . import _timeouts as timeouts
from ._acquisition import Acquisition, Method
from ._batches import Batches
from ._calls import Call
from ._clock import Job, Latch, clock
from ._db.connections import Connections
from ._db.session import Session, finish_cancel_requests
from ._db.sources import Source
from ._deadlocks import Deadlocks
from ._errors import Error
from ._events import OnEvent
from ._process import Process
from ._releases import Releases
from ._renewer import Renewer
from ._runs import Run
from ._steps import Step
from ._tenure import IN_USE, Names, Tenure, checked_names
from ._timeouts import Timing
from ._waits import Waits

_all: set[weakref.ref[Components]] = set()
# These threads were holding or awaiting a lease when the exit began.
_exiting_threads: set[int] = set()


def stop_thread_if_exiting() -> None:
    """Ends a daemon thread quietly, because a new lease would outlive the process."""
    if threading.get_ident() in _exiting_threads:
        raise SystemExit


def _run_all(jobs: list[Job]) -> None:
    for job in jobs:
        job()


def _local_components() -> list[Components]:
    return [each for ref in _all.copy() if (each := ref()) and each.process.pid == os.getpid()]


class Components:
    """Owns the threads, connections and tenures of a Leases object.

    Any thread may call it. It has no lock, because a signal handler may call `close`, so it
    iterates over copies of its collections.
    """

    def __init__(
        self, source: Source, connections: int, waits: int | None, on_event: OnEvent | None
    ) -> None:
        self._origin = source.origin
        # These tenures have not ended. Each has its acquisition until the caller gets the lease.
        self._tenures: dict[Tenure, Acquisition | None] = {}
        self._calls: set[Call] = set()  # These calls belong to no tenure.
        self._steps: set[Step] = set()  # These are the calls and pauses of schedules.
        self.process = process = Process(on_event)
        max_idle = 2 * connections + 1
        self._connections = Connections(source, self._tenures, max_idle, process)
        self._batches = Batches(self._connections, connections, process)
        self._waits = Waits(self._connections, waits, source.pool_size, process)
        self._deadlocks = Deadlocks(source.origin, process)
        self._renewer = Renewer(self._connections, process)
        self.releases = Releases(self._batches, self._connections, self._renewer)
        closable = (self._connections, self._renewer, process.threads, process.events)
        ends: list[Job] = [process.log.summarize, *(each.close for each in closable if each)]
        self._has_ended = Latch()
        ends += [process.clock.stop, process.timer.stop, self._has_ended.set]
        self._end = partial(_run_all, ends)
        weakref.finalize(self, process.timer.set, self._end, 0).atexit = False
        # A program that creates an object for each request must not pile up idle connections.
        for other in _local_components():
            if other._origin == self._origin and not other._tenures:
                other._connections.close_idle()
        _all.add(weakref.ref(self, _all.discard))

    def retire_if_superseded(self) -> bool:
        """Returns true if the application has switched roles, so new leases need new components.

        Existing leases keep their connections, because only the role that acquired them can renew
        them.
        """
        connections = self._connections
        if self.process.has_other_role or connections.connector.has_changed():
            connections.is_retired = True
        return connections.is_retired

    def prepare(
        self, method: Method, name: Names, timing: Timing, run: Run | None, caller: object
    ) -> Acquisition:
        tenure = Tenure(checked_names(name), timing, run, caller, self.process)
        if not tenure.names:
            tenure.warn("the list of names is empty, so your code runs without a lease")
        return Acquisition(tenure, method, self._batches, self._waits, self._renewer, self.releases)

    def start(self, acquisition: Acquisition, may_block: bool) -> None:
        tenure = acquisition.tenure
        self._connections.catch_up()
        tenure.on_end = partial(self._forget, tenure)
        self._tenures[tenure] = acquisition
        if tenure.timing.wait:
            self._deadlocks.note_wait(tenure)
        if self.releases.is_closed:
            acquisition.give_up()
        acquisition.start(may_block)

    def note_held(self, tenure: Tenure) -> None:
        self._tenures[tenure] = None
        self._deadlocks.note_held(tenure)

    def new_call[T](self, job: Callable[[Session], T], timing: Timing) -> Call[T]:
        return Call(self._batches.send, job, timing)

    def start_step(self, step: Step) -> None:
        """Starts a step of a schedule in the background. `close` aborts it."""

        def forget() -> None:
            self._steps.discard(step)
            self._end_if_closed()

        self._steps.add(step)
        step.then(forget)
        if self.releases.is_closed:  # The threads may have ended.
            step.set()
        else:
            self._connections.catch_up()
            step.start(may_block=False)

    def call(self, job: Callable[[Session, float], str | None]) -> str | None:
        """Runs statements that belong to no tenure. The job receives their deadline."""
        until, timing = clock() + timeouts.STATEMENT_TIMEOUT, Timing.checked(30, 0, None, None)
        call = self.new_call(lambda session: job(session, until), timing)
        try:
            self._connections.catch_up()
            self._calls.add(call)
            call.start(may_block=True)
            if not call.wait(until):
                call.leave(self._connections.timeout_error())
            if not call.wait(until + timeouts.CANCEL_TIMEOUT) or call.error:
                raise call.error or Error("the server did not answer in time")
            return call.result
        finally:
            call.abort()
            self._calls.discard(call)
            self._end_if_closed()

    def in_use(self) -> list[Tenure]:
        return [each for each in self._tenures.copy() if each.state in IN_USE]

    def close(self, reason: str) -> None:
        """Aborts the waits, and signals a loss to all holders. It takes no lock and never blocks.

        The components end after the last release.
        """
        self.releases.closed_at = clock()
        self.process.timer.set(self._abort_acquisitions, 0)
        self.process.timer.set(self._abort_steps, 0)
        for tenure in self.in_use():
            tenure.interrupt(reason)

    def wait_after_close(self) -> None:
        """Blocks because a process that exits next would abandon the background work.

        It waits up to CLOSE_TIMEOUT for scheduled jobs and releases, but not for other leases that
        are still in use. It then waits up to EXIT_TIMEOUT each for cancel requests, events, the log
        and the components' end.
        """
        until = self.releases.closed_at + timeouts.CLOSE_TIMEOUT
        self._wait_for_scheduled_jobs(until)
        self._wait_for_releases(until)
        self._flush()
        self.process.timer.set(self._end_if_closed, 0)
        if not self._tenures:
            self._has_ended.wait(clock() + timeouts.EXIT_TIMEOUT)

    def _abort_acquisitions(self) -> None:
        for acquisition in self._tenures.copy().values():
            if acquisition:
                acquisition.give_up()

    def _abort_steps(self) -> None:
        for step in self._steps.copy():
            step.abort()

    def _wait_for_scheduled_jobs(self, until: float) -> None:
        """Waits for their failures to be recorded, so that `retry_after` counts from now."""
        for tenure in self._tenures.copy():
            if tenure.run and tenure.run.delays_close():
                tenure.may_return.wait(until)

    def _wait_for_releases(self, until: float) -> None:
        """Waits for records and immediate and deferred releases, but not retrying ones."""
        for tenure in self._tenures.copy():
            while not tenure.ended.is_set and tenure.state not in IN_USE:
                if clock() >= min(until, tenure.close_waits_until):
                    break
                tenure.ended.wait(min(until, clock() + timeouts.CLOSE_POLL_INTERVAL))

    def _flush(self) -> None:
        finish_cancel_requests(clock() + timeouts.EXIT_TIMEOUT)
        if self.process.events:
            self.process.events.flush(clock() + timeouts.EXIT_TIMEOUT)
        # The log comes last, because a failure of `on_event` is logged.
        self.process.log.flush(clock() + timeouts.EXIT_TIMEOUT)

    def _forget(self, tenure: Tenure) -> None:
        self._deadlocks.forget(tenure)
        self._tenures.pop(tenure, None)
        self._end_if_closed()

    def _end_if_closed(self) -> None:
        self._connections.return_borrowed()
        if self.releases.is_closed and not (self._tenures or self._calls or self._steps):
            self._end()


@atexit.register
def _release_at_exit() -> None:
    """Releases the leases that the program has forgotten, and waits for pending releases."""
    began, here = clock(), _local_components()
    others = {*sys._current_frames(), *(thread.ident for thread in threading.enumerate())}
    others.discard(threading.get_ident())
    for components in here:
        for tenure in components._tenures.copy():
            _exiting_threads.update(tenure.threads & others)
        components._abort_acquisitions()
    running = []
    for components in here:
        for tenure in components.in_use():
            if tenure.threads & others:
                tenure.interrupt("the program is exiting")
                running.append(tenure)
            else:
                tenure.fail(SystemExit("the program has exited"))
                components.releases.start(tenure)
    for tenure in running:
        tenure.ended.wait(began + timeouts.EXIT_TIMEOUT)
        for notification in tenure.notifications:
            notification.wait(began + timeouts.EXIT_TIMEOUT)
    for components in here:
        components._wait_for_releases(began + timeouts.CLOSE_TIMEOUT)
        components._flush()
    # Objects that are already gone may have sent cancel requests too.
    finish_cancel_requests(began + timeouts.EXIT_TIMEOUT)

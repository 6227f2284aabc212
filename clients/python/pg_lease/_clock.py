"""Runs functions at given times, and lets threads wait for events.

Invariant: only a sleeper waits for a lock, so signal handlers and `__del__` may use all this.
Timers stand still while the machine is suspended, so no wait is longer than a second.
"""

import math
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from contextvars import Context
from functools import partial

from ._errors import log

Job = Callable[[], object]

_round = threading.local()

if sys.platform == "linux":
    # This clock keeps counting while the machine is suspended.
    clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
else:
    clock = time.monotonic


def start_thread(job: Job) -> None:
    """Starts it outside the caller's context, which tracing tools would copy to the thread."""
    Context().run(threading.Thread(target=job, name="pg_lease", daemon=True).start)


def run_safely(job: Job) -> None:
    """Runs a job in a thread that no error may end."""
    try:
        job()
    except BaseException:
        log.exception("a function in the background has failed")


def run_round(jobs: Iterable[Job]) -> None:
    """Runs jobs that belong together, and then those that they have given to `after_round`."""
    later: list[Job] = []
    _round.jobs = later
    for job in jobs:
        run_safely(job)
    _round.jobs = None
    for job in later:
        run_safely(job)


def after_round(job: Job) -> None:
    """Runs a system call. Each one can cost 5 ms, to get the interpreter's lock back."""
    jobs = getattr(_round, "jobs", None)
    if jobs is None:
        job()
    else:
        jobs.append(job)


class Latch:
    """An event that happens once."""

    __slots__ = ("_jobs", "is_set")

    def __init__(self) -> None:
        self.is_set = False
        self._jobs: list[Job] = []

    def set(self) -> None:
        self.is_set = True
        while self._jobs:
            try:
                job = self._jobs.pop(0)
            except IndexError:  # another thread has taken it
                return
            job()

    def then(self, job: Job) -> None:
        """Runs a job at the event, or at once after it. The job must not wait."""
        self._jobs.append(job)
        if self.is_set:
            self.set()

    def wait(self, until: float = math.inf) -> bool:
        """Returns false if that time has come first."""
        if self.is_set:
            return True
        gate = threading.Lock()
        gate.acquire()
        self.then(gate.release)
        while (left := until - clock()) > 0:
            if gate.acquire(timeout=min(left, 1)):
                return True
        with suppress(ValueError):
            self._jobs.remove(gate.release)
        return self.is_set


class Clock:
    """A thread with alarms. An alarm can ring although it was cleared or moved at that moment."""

    def __init__(self) -> None:
        self._alarms: dict[Job, float] = {}
        self._next = math.inf  # the thread looks at the alarms by then
        # Its release wakes the thread. SimpleQueue.get() can miss a short timeout, and never end.
        self._wakeup = threading.Lock()
        self._is_stopped = False
        start_thread(self._run)

    def set(self, job: Job, at: float) -> None:
        """Runs the job at that time. Replaces an earlier alarm with the same job."""
        self._alarms[job] = at
        if at < self._next:
            self._wake(at)

    def ensure(self, job: Job, at: float) -> None:
        """Sets an alarm unless the job has one."""
        if job not in self._alarms:
            self.set(job, at)

    def clear(self, job: Job) -> None:
        self._alarms.pop(job, None)

    def stop(self) -> None:
        self._is_stopped = True
        self._wake(0)

    def _run(self) -> None:
        while not self._is_stopped:
            wanted, self._next = self._next, math.inf
            run_round(self._due())
            # Most alarms are cleared early. Keeping their time saves a wake-up for the next ones.
            wanted = wanted if wanted > clock() else math.inf
            self._next = until = min([wanted, *self._alarms.copy().values()])
            self._sleep(until)

    def _due(self) -> Iterator[Job]:
        now = clock()
        for job in [job for job, at in self._alarms.copy().items() if at <= now]:
            at = self._alarms.pop(job, math.inf)
            if at <= now:
                yield job
            elif at < math.inf:
                self._alarms.setdefault(job, at)

    def _wake(self, at: float) -> None:
        """Has no call between its two steps, where a signal handler could raise."""
        with suppress(RuntimeError):  # the bell has rung already
            self._next = at
            self._wakeup.release()

    def _sleep(self, until: float) -> None:
        while (left := until - clock()) > 0:
            if self._wakeup.acquire(timeout=-1 if left == math.inf else min(left, 1)):
                return

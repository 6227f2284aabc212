"""Writes the library's warnings, and paces retries after errors.

Invariant: log handlers run only in a thread that has no other job, because they may block. An
outage produces only a few lines, however many leases it affects and however often they retry.
"""

import threading
from collections import deque
from functools import partial

from . import _timeouts as timeouts
from ._clock import Clock, Job, Latch, clock, run_safely
from ._errors import log, one_line
from ._workers import Workers


class Log:
    """A queue of messages in front of the `pg_lease` logger.

    Any thread may call it, including the clock, because only `flush` blocks. The worker that is
    writing holds `_writing`, which keeps the messages in order.
    """

    def __init__(self, timer: Clock, threads: Workers) -> None:
        self._timer = timer
        self._threads = threads
        self._jobs: deque[Job] = deque()
        self._writing = threading.Lock()
        self._withheld: dict[str, list[str]] = {}

    def write(self, message: str, error: BaseException | None = None) -> Latch:
        """Queues a message. The returned latch is set when the handlers have received it."""
        self._jobs.append(partial(log.warning, "%s", message, exc_info=error))
        return self._start_writing()

    def warn(self, kind: str, message: str, error: BaseException | None = None) -> Latch | None:
        """Writes one message of each kind per LOG_INTERVAL, and then summarizes the others."""
        empty: list[str] = []
        withheld = self._withheld.setdefault(kind, empty)
        if withheld is not empty:
            withheld.append(message)
            return None
        self._timer.set(partial(self._summarize, kind), clock() + timeouts.LOG_INTERVAL)
        return self.write(message, error)

    def summarize(self) -> None:
        for kind in list(self._withheld):
            self._summarize(kind)

    def flush(self, until: float) -> None:
        """Waits until the handlers have received all messages so far."""
        self.summarize()
        if self._jobs:
            self._start_writing().wait(until)

    def _summarize(self, kind: str) -> None:
        if withheld := self._withheld.pop(kind, None):
            more = f" (and {len(withheld) - 1} more like it)" if len(withheld) > 1 else ""
            self.write(withheld[-1] + more)

    def _start_writing(self) -> Latch:
        written = Latch()
        self._jobs.append(written.set)
        self._threads.submit(self._write_all)
        return written

    def _write_all(self) -> None:
        """Writes the queued messages, unless another thread is already doing so."""
        while self._jobs and self._writing.acquire(blocking=False):
            if self._jobs:
                run_safely(self._jobs.popleft())
            self._writing.release()


class Backoff:
    """Decides when to retry a failed statement, and logs only the first error of an outage."""

    __slots__ = ("_log", "_max_pause", "_min_pause", "_since", "_verb")

    def __init__(
        self,
        log: Log,
        verb: str,
        min_pause: float = timeouts.ACQUIRE_BACKOFF,
        max_pause: float = timeouts.MAX_BACKOFF,
    ) -> None:
        self._log = log
        self._verb = verb
        self._min_pause = min_pause
        self._max_pause = max_pause
        self._since: float | None = None

    def end(self) -> None:
        self._since = None

    def next_attempt(self, what: str, error: BaseException, deadline: float) -> float:
        """Returns the time of the next attempt.

        The first retry is immediate. The pauses then grow, but leave time for several more attempts
        before `deadline`. They end on common ticks, so that many calls can share a batch.
        """
        now = clock()
        if self._since is None:
            self._since = now
            self._log.warn(self._verb, f"could not {self._verb} {what}: {one_line(error)}")
            return now
        pause = min((now - self._since) / 4, (deadline - now) / 10, self._max_pause)
        return (now + max(pause, self._min_pause)) // timeouts.BACKOFF_TICK * timeouts.BACKOFF_TICK

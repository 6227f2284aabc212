"""Shares a few connections among tries and releases.

Invariant: callers get a connection in the order of their arrival, so that none of them starves.
"""

import threading
from collections import deque
from collections.abc import Callable

from ._clock import Clock, Job, Latch
from ._connections import Connections, T
from ._errors import Crowded
from ._session import Session
from ._times import Times, clock
from ._workers import Workers


class Calls:
    def __init__(self, connections: Connections, alarms: Clock, limit: int) -> None:
        self.workers = Workers(alarms, limit)  # for asyncio, and for calls that are repeated
        self._connections = connections
        self._clock = alarms
        self._limit = limit
        self._lock = threading.Lock()
        self._callers: deque[Latch] = deque()  # the first ones, up to the limit, have their turn
        self._progress = 0.0  # when a call has last succeeded

    def use(self, job: Callable[[Session], T], times: Times, until: float) -> T:
        """Runs a job in this thread. Raises Unconnected if it has no connection by that time."""
        turn = Latch()
        try:
            with self._lock:
                self._callers.append(turn)
                is_waiting = len(self._callers) > self._limit
            if is_waiting:
                self._wait(turn, times, until)
            result = self._connections.use(job, times, until)
            self._progress = clock()
            return result
        finally:
            with self._lock:
                if turn in self._callers:
                    self._callers.remove(turn)
                if len(self._callers) >= self._limit:
                    self._callers[self._limit - 1].set()

    def later(self, job: Job, at: float) -> None:
        """Gives a job to the workers at that time."""
        self._clock.set(lambda: self.workers.submit(job), at)

    def _wait(self, turn: Latch, times: Times, until: float) -> None:
        """Gives up early if the calls in front fail, because their limits would add up."""
        since = clock()
        while not turn.wait(min(until, since + times.answer + times.connect)):
            if self._progress <= since or clock() >= until:
                raise Crowded("no connection in time")
            since = self._progress

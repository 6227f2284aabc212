"""Threads for jobs that may wait.

Invariant: below the limit, no job waits for another one. A thread starts only if none is free.
"""

import math
import threading
from collections import deque

from ._clock import Clock, Job, run_safely, start_thread
from ._times import clock

_IDLE_TIME = 5


class Workers:
    """Unlike a ThreadPoolExecutor, lets idle threads end, and does not delay the program's exit."""

    def __init__(self, alarms: Clock, limit: float = math.inf) -> None:
        self._clock = alarms
        self._room = limit  # for more threads
        self._free = 0
        self._jobs: deque[Job] = deque()
        self._lock = threading.Lock()
        self._changed = threading.Condition(self._lock)
        self._is_closed = False

    def submit(self, job: Job) -> None:
        with self._lock:
            self._jobs.append(job)
            self._changed.notify()
        self._staff()

    def close(self) -> None:
        """Ends each thread as soon as it finds no job."""
        with self._lock:
            self._is_closed = True
            self._changed.notify_all()

    def _staff(self) -> None:
        with self._lock:
            if self._free or not self._jobs or not self._room:
                return
            self._count(1)
        try:
            start_thread(self._work)
        except RuntimeError:  # the process may have no more threads at the moment
            with self._lock:
                self._count(-1)
            self._clock.set(self._staff, clock() + 0.05)

    def _count(self, threads: int) -> None:
        self._free += threads
        self._room -= threads

    def _work(self) -> None:
        while self._do_next():
            with self._lock:
                self._free += 1

    def _do_next(self) -> bool:
        with self._lock:
            self._changed.wait_for(lambda: self._jobs or self._is_closed, _IDLE_TIME)
            if not self._jobs:
                self._count(-1)
                return False
            job = self._jobs.popleft()
            self._free -= 1
        self._staff()
        run_safely(job)
        return True

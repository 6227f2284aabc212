"""Threads for jobs that may wait.

Invariant: no job waits for another one, because the last free thread starts its successor before
it runs a job. So `submit` starts no thread and takes no lock, and the clock may call it.
"""

import queue
import threading
from collections import deque

from . import _timeouts as timeouts
from ._clock import Clock, Job, clock, run_safely, start_thread


class Workers:
    """Unlike a ThreadPoolExecutor, lets idle threads end, and does not delay the program's exit."""

    def __init__(self, timer: Clock) -> None:
        self._timer = timer
        self._jobs: deque[Job] = deque()
        self._sleepers: list[queue.SimpleQueue[None]] = []  # one queue for all would wake two
        self._lock = threading.Lock()
        self._free = 1
        self._is_closed = False
        start_thread(self._work)

    def submit(self, job: Job) -> None:
        self._jobs.append(job)
        self._wake()

    def close(self) -> None:
        """Ends each thread as soon as it finds no job."""
        self._is_closed = True
        for sleeper in self._sleepers.copy():
            sleeper.put(None)

    def _wake(self) -> None:
        for sleeper in self._sleepers[-1:]:
            sleeper.put(None)

    def _work(self) -> None:
        wakeup: queue.SimpleQueue[None] = queue.SimpleQueue()
        while self._do_next() or self._sleep(wakeup):
            pass

    def _do_next(self) -> bool:
        with self._lock:
            if not self._jobs:
                return False
            job = self._jobs.popleft()
        if self._jobs:
            self._wake()
        self._count(-1)
        run_safely(job)
        self._count(1)
        return True

    def _sleep(self, wakeup: "queue.SimpleQueue[None]") -> bool:
        """Returns false if this thread is no longer needed."""
        self._sleepers.append(wakeup)
        try:
            if not self._jobs and not self._is_closed:
                wakeup.get(timeout=timeouts.THREAD_IDLE_TIMEOUT)
                return True
        except queue.Empty:
            pass
        finally:
            self._sleepers.remove(wakeup)
        with self._lock:
            is_needed = bool(self._jobs) or (self._free == 1 and not self._is_closed)
            self._free -= not is_needed
        return is_needed

    def _count(self, threads: int = 0) -> None:
        """Notes a change of the free threads, and starts one if none is left."""
        with self._lock:
            self._free += threads
            if self._free:
                return
            self._free = 1
        try:
            start_thread(self._work)
        except RuntimeError:  # the process may have no more threads at the moment
            with self._lock:
                self._free -= 1
            self._timer.set(self._count, clock() + 0.05)

"""Threads for background jobs that may block.

Invariant: no job waits for another, because the last free thread starts a successor before it runs
a job. `submit` therefore starts no thread and takes no lock, and the clock may call it.
"""

import queue
import threading
from collections import deque

from . import _timeouts as timeouts
from ._clock import Clock, Job, clock, run_safely, start_thread


class Workers:
    """A thread pool whose idle threads exit, and which never delays the program's exit.

    Any thread may submit a job. `_lock` protects the count of free threads and the removal of jobs.
    """

    def __init__(self, timer: Clock) -> None:
        self._timer = timer
        self._jobs: deque[Job] = deque()
        # Each sleeping thread has its own queue, because a shared one would wake two threads.
        self._sleepers: list[queue.SimpleQueue[None]] = []
        self._lock = threading.Lock()
        self._free = 1
        self._is_closed = False
        start_thread(self._work)

    def submit(self, job: Job) -> None:
        self._jobs.append(job)
        self._wake()

    def close(self) -> None:
        """Lets each thread exit as soon as no job is left."""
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

    def _sleep(self, wakeup: queue.SimpleQueue[None]) -> bool:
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
        """Adjusts the count of free threads, and starts a thread if none is left."""
        with self._lock:
            self._free += threads
            if self._free:
                return
            self._free = 1
        try:
            start_thread(self._work)
        except RuntimeError:  # The process has reached its thread limit for now.
            with self._lock:
                self._free -= 1
            self._timer.set(self._count, clock() + timeouts.THREAD_RETRY_DELAY)

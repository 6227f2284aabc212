"""The threads and connections of a Leases object in one process, and their end.

Invariant: no lease is released under running work, neither by close() nor at the program's exit.
Each holding refers to its parts, and they refer to none but current holdings. So the parts end when
the Leases object and its last lease are gone.
"""

import atexit
import os
import socket
import sys
import threading
import weakref
from functools import partial

from ._calls import Calls
from ._clock import Clock, Job
from ._connections import Connections
from ._errors import log
from ._holding import Holding
from ._release import release
from ._renewer import Renewer
from ._sources import Source
from ._times import RELEASE_TIME, clock
from ._waits import Waits
from ._workers import Workers

_STOP_TIME = 1  # at the exit, for work in other threads

_all: set["weakref.ref[Parts]"] = set()
_held: dict[str, Holding] = {}  # by any Leases object
_dismissed: set[int] = set()  # the threads that worked or waited when the exit began


def end_dismissed_thread() -> None:
    """Ends a daemon thread without a message. A lease that it took now would outlast the exit."""
    if threading.get_ident() in _dismissed:
        raise SystemExit


def _run_all(*jobs: Job) -> None:
    for job in jobs:
        job()


class Parts:
    def __init__(self, source: Source, connections: int, waits: float) -> None:
        self.host = socket.gethostname()
        self.pid = os.getpid()
        self.holdings: set[Holding] = set()
        self.is_closed = False
        self._origin = source.origin
        self.clock = Clock()
        self.threads = Workers(self.clock)
        self.connections = Connections(source, self.clock, self.threads, 2 * connections + 1)
        self.calls = Calls(self.connections, self.clock, connections)
        self.renewer = Renewer(self.connections)
        self.waits = Waits(self.calls, self.clock, self.threads, waits)
        closable = (self.connections, self.renewer, self.calls.workers, self.threads)
        self._end = partial(_run_all, *(part.close for part in closable), self.clock.stop)
        weakref.finalize(self, self.clock.set, self._end, 0).atexit = False
        _all.add(weakref.ref(self, _all.discard))

    def warn_of_deadlock(self, waiting: Holding) -> None:
        """Only warns, because another thread can release what this one has taken."""
        for name in waiting.names:
            held = _held.get(name)
            if not held or held.taker is not waiting.taker or not held.is_here:
                continue
            if not held.is_stopped and held.parts._origin == self._origin:
                log.warning('a thread or task waits for lease "%s", which it holds itself', name)

    def note_held(self, holding: Holding) -> None:
        for name in holding.names:
            _held[name] = holding

    def forget(self, holding: Holding) -> None:
        for name in holding.names:
            if _held.get(name) is holding:
                _held.pop(name, None)
        holding.taker = None
        self.holdings.discard(holding)
        if self.is_closed and not self.holdings:
            self._end()
        holding.ended.set()

    def close(self, why: str) -> None:
        """Ends the waits, and tells all work to stop. The parts end with the last release."""
        self.is_closed = True
        self.waits.give_up_all()
        for holding in self.working():
            holding.lose(why)
        self.wait_for_releases(clock() + RELEASE_TIME)
        if not self.holdings:
            self._end()

    def working(self) -> list[Holding]:
        return [each for each in self.holdings.copy() if each.is_held and not each.is_stopped]

    def wait_for_releases(self, until: float) -> None:
        for holding in self.holdings.copy().difference(self.working()):
            holding.ended.wait(until)


@atexit.register
def _leave_all() -> None:
    """Releases the leases that a program has forgotten, and waits for releases under way."""
    began = clock()
    here = [parts for ref in _all.copy() if (parts := ref()) and parts.pid == os.getpid()]
    others = {*sys._current_frames(), *(thread.ident for thread in threading.enumerate())}
    others.discard(threading.get_ident())
    for parts in here:
        for holding in parts.holdings.copy():
            _dismissed.update(holding.threads & others)
        parts.waits.give_up_all()
    holdings = [holding for parts in here for holding in parts.working()]
    running = {holding for holding in holdings if holding.threads & others}
    for holding in running:
        holding.lose("the program exits")
    for holding in holdings:
        if holding not in running and clock() < began + RELEASE_TIME:
            if holding.run:
                holding.run.fail(SystemExit("the program has exited"))
            release(holding, in_this_thread=True)
    for holding in running:
        holding.ended.wait(began + _STOP_TIME)
        for teller in holding.tellers:
            teller.wait(began + _STOP_TIME)
    for parts in here:
        parts.wait_for_releases(began + RELEASE_TIME)

"""Decides which call asks the server for its lease, when, and over which connection.

Invariant: calls that wait for the same names form a queue, and only the first one asks the server.
A call is either parked here, or one thread works on it and then passes it to `_settle`.
"""

import threading
from contextlib import suppress
from functools import partial

from ._calls import Calls
from ._clock import Clock, Job
from ._errors import log
from ._session import Session
from ._statements import TRY_EACH, elements
from ._take import Take
from ._times import clock
from ._workers import Workers

_POLL_TIME = 0.1
_POLL_BATCH = 250  # each grant takes a place in the lock table of the server


class Waits:
    def __init__(self, calls: Calls, alarms: Clock, threads: Workers, limit: float) -> None:
        self._calls = calls
        self._clock = alarms
        self._threads = threads
        self._limit = limit
        self._lock = threading.RLock()  # a signal handler may call close()
        # Dictionaries without values are sets that keep their order.
        self._takes: set[Take] = set()
        self._queues: dict[tuple[str, ...], dict[Take, None]] = {}
        self._parked: dict[Take, Job] = {}  # until their turn, or until this alarm
        self._unserved: dict[Take, None] = {}  # first in their queues, without a connection
        self._on_server = 0
        self._is_polling = False

    def enter(self, take: Take, in_this_thread: bool) -> None:
        """Begins a call. `take.done` tells its end."""
        with self._lock:
            self._takes.add(take)
            if take.holding.parts.is_closed:
                self.give_up(take)
                return
            # A run has to fix its key before it waits.
            if take.holding.times.wait and not take.holding.run and not self._join(take):
                return
        if in_this_thread:
            self._try(take)
        else:
            self._calls.workers.submit(partial(self._try, take))

    def give_up(self, take: Take) -> None:
        """Ends a call early. If it has sent a statement, the end follows the answer."""
        with self._lock:
            is_at_rest = take.is_decided or take in self._parked or take in self._unserved
            if not take.give_up() or is_at_rest:
                self._finish(take)

    def give_up_all(self) -> None:
        with self._lock:
            for take in [*self._parked, *self._takes]:
                self.give_up(take)

    def _try(self, take: Take) -> None:
        take.try_once()
        self._settle(take)

    def _wait(self, take: Take, spare: int) -> None:
        take.wait_on_server(spare)
        with self._lock:
            self._on_server -= 1
            self._settle(take)

    def _settle(self, *takes: Take) -> None:
        """Decides what follows an attempt."""
        with self._lock:
            for take in takes:
                if take.is_decided or take.is_given_up:
                    self._finish(take)
                elif take.needs_try:
                    self._park(take, partial(self._resume, take), take.not_before)
                elif self._join(take):
                    self._unserved[take] = None
            if self._unserved:
                self._serve()

    def _join(self, take: Take) -> bool:
        """Returns whether the call is the first in its queue. Otherwise parks it."""
        queue = self._queues.setdefault(take.holding.names, {})
        queue[take] = None
        if next(iter(queue)) is take:
            return True
        self._park(take, partial(self._time_out, take), take.until)
        return False

    def _park(self, take: Take, alarm: Job, at: float) -> None:
        self._parked[take] = alarm
        self._clock.set(alarm, at)

    def _unpark(self, take: Take) -> bool:
        if alarm := self._parked.pop(take, None):
            self._clock.clear(alarm)
        return bool(alarm)

    def _resume(self, take: Take) -> None:
        with self._lock:
            if self._unpark(take):
                take.needs_try = True
                self._calls.workers.submit(partial(self._try, take))

    def _time_out(self, take: Take) -> None:
        with self._lock:
            if take in self._parked:
                # In an outage, the lease is not known to be held.
                take.error = next(iter(self._queues[take.holding.names])).error
                self._finish(take)

    def _finish(self, take: Take) -> None:
        if take not in self._takes:
            return
        self._takes.remove(take)
        self._unpark(take)
        self._unserved.pop(take, None)
        queue = self._queues.get(take.holding.names, {})
        if take in queue:
            was_first = next(iter(queue)) is take
            del queue[take]
            if not queue:
                del self._queues[take.holding.names]
            elif was_first:
                self._resume(next(iter(queue)))
        take.finish()

    def _serve(self) -> None:
        """Gives free wait connections to the oldest names, and has the others tried."""
        while self._unserved and self._on_server < self._limit:
            take = next(iter(self._unserved))
            if take.holding.parts.connections.blocks_process:
                self._limit = 0
                log.warning(
                    "psycopg2 blocks all greenlets of gevent or eventlet, so leases are polled"
                    " instead of awaited: use psycogreen or psycopg 3"
                )
                break
            del self._unserved[take]
            # Many waits can fill the server. So all but the first leave a connection for releases.
            self._threads.submit(partial(self._wait, take, min(self._on_server, 1)))
            self._on_server += 1
        if self._unserved and not self._is_polling:
            self._is_polling = True
            self._calls.later(self._poll, clock() + _POLL_TIME)

    def _poll(self) -> None:
        with self._lock:
            takes, self._unserved = list(self._unserved), {}
        together = []
        for take in takes:
            take.needs_try = True  # on its own, unless the common statement answers for it
            if take.holding.is_single:
                together.append(take)
        with suppress(Exception):  # the single tries report the error
            for first in range(0, len(together), _POLL_BATCH):
                batch = together[first : first + _POLL_BATCH]
                times = batch[0].holding.times
                self._calls.use(partial(_try_each, batch), times, clock() + times.answer)
        with self._lock:
            newer, self._unserved = self._unserved, {}
            self._is_polling = False
            self._settle(*takes, *newer)


def _try_each(takes: list[Take], session: Session) -> None:
    takes = [take for take in takes if take.begin_claim(None)]
    if not takes:
        return
    keys = ("name", "owner", "ttl")
    arrays = {key: [take.holding.parameters[key] for take in takes] for key in keys}
    sent = clock()
    until = sent + min(take.holding.times.answer for take in takes)
    for take, answer in zip(takes, elements(session.ask(TRY_EACH, arrays, until)), strict=True):
        take.note_answer(session, answer, sent)
        take.needs_try = False

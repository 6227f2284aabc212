"""Orders the callers that wait for a lease, and runs their waits on the server.

Invariant: callers that wait for the same names form a queue, and only the first one asks the
server. The oldest of these queues may each occupy a connection. Unless the application or its
pool sets a limit, that is four of them, and one more at a time while the server has room.
"""

import math
import threading
from functools import partial
from itertools import islice

from ._calls import Call
from ._clock import Latch
from ._connections import Connections, Purpose
from ._log import Log
from ._session import Session
from ._tenure import Tenure
from ._times import clock
from ._workers import Workers

_LEAST = 4


class Waits:
    def __init__(
        self,
        connections: Connections,
        limit: int | None,
        pool_size: float,
        threads: Workers,
        log: Log,
    ) -> None:
        self._connections = connections
        self._threads = threads
        self._log = log
        has_pool = 0 < pool_size < math.inf
        usual = (int(pool_size) - 1) // 2 if has_pool else _LEAST
        self._limit = usual if limit is None else limit
        self._adapts = limit is None and not has_pool
        self._may_grow = self._adapts  # as far as the server has answered
        self._is_explained = limit is not None  # the user knows that names are polled
        self._has_named_pool = False  # as the reason for a lower limit
        self._lock = threading.Lock()
        self._queues: dict[tuple[str, ...], dict[Tenure, Latch]] = {}

    def enter(self, tenure: Tenure) -> Latch:
        """Returns the event of its turn. May be repeated."""
        with self._lock:
            queue = self._queues.setdefault(tenure.names, {})
            turn = queue.setdefault(tenure, Latch())
            if len(queue) == 1:
                turn.set()
            return turn

    def leave(self, tenure: Tenure) -> None:
        """May be repeated, also after a signal handler has interrupted it."""
        with self._lock:
            queue = self._queues.get(tenure.names)
            if queue is None:
                return
            if next(iter(queue), tenure) is tenure:  # the others count as the youngest queue
                del self._queues[tenure.names]
                self._queues[tenure.names] = queue
            queue.pop(tenure, None)
            if queue:
                next(iter(queue.values())).set()
            else:
                del self._queues[tenure.names]
            if self._adapts and len(self._queues) < self._limit:  # the room may be gone later
                self._limit, self._may_grow = max(len(self._queues) + 1, _LEAST), True

    def first(self, tenure: Tenure) -> Tenure:
        with self._lock:
            return next(iter(self._queues.get(tenure.names) or [tenure]))

    def may_use_server(self, tenure: Tenure) -> bool:
        if self._limit and self._connections.logins.blocks_process:
            self._limit, self._adapts, self._is_explained = 0, False, True
            self._log.write(
                "psycopg2 blocks all greenlets of gevent or eventlet, so leases are polled"
                " instead of awaited: use psycogreen or psycopg 3"
            )
        limit = min(self._limit, self._connections.most_waits())
        with self._lock:
            if len(self._queues) <= limit or tenure.names in islice(self._queues, int(limit)):
                return True
            if limit < self._limit and not self._has_named_pool:
                self._has_named_pool = True
                self._log.write(
                    f"the pool can lend only {limit:.0f} connections to waits, so other names are"
                    " polled, without a place in the server's queue, whatever the option waits says"
                )
            elif limit == self._limit and not self._is_explained and not self._may_grow:
                self._is_explained = True
                self._log.write(
                    f"more than {limit:.0f} names are awaited, so the others are polled, without a"
                    " place in the server's queue: the option waits sets this limit"
                )
        return False

    def send(self, call: Call, may_block: bool) -> None:
        """Starts a call that waits on the server. A signal could not end psycopg2's wait here."""
        self._threads.submit(partial(self._carry_out, call))

    def _carry_out(self, call: Call) -> None:
        until = call.since + call.patience
        try:
            session = self._connections.take(Purpose.WAIT, call.login_time, until)
        except Exception as error:
            call.leave(error)
            return
        flight = Latch()
        try:
            session.keep_alive()
            self._adapt(session, call)
            call.ask_alone(session, flight)
        except Exception as error:
            call.leave(error)
        finally:
            self._connections.give_back(session)
        call.set()
        flight.set()

    def _adapt(self, session: Session, call: Call) -> None:
        """Lets one more wait follow this one if the server has room, and else one less."""
        count = self._connections.count_waits()
        if not self._adapts or count < _LEAST:
            return
        has_room = session.has_room(clock() + call.times.answer)
        with self._lock:
            self._limit = max(self._limit, count + 1) if has_room else max(count - 1, _LEAST)
            self._may_grow = has_room

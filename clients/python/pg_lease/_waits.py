"""Orders the callers that wait for a lease, and runs their waits on the server.

Invariant: callers that wait for the same names form a queue, and only the first one asks the
server. The oldest of these queues may each occupy a connection.
"""

import threading
from functools import partial
from itertools import islice

from ._calls import Call
from ._clock import Latch
from ._connections import Connections, Purpose
from ._log import Log
from ._tenure import Tenure
from ._workers import Workers


class Waits:
    def __init__(self, connections: Connections, limit: float, threads: Workers, log: Log) -> None:
        self._connections = connections
        self._limit = limit
        self._threads = threads
        self._log = log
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

    def first(self, tenure: Tenure) -> Tenure:
        with self._lock:
            return next(iter(self._queues.get(tenure.names) or [tenure]))

    def may_use_server(self, tenure: Tenure) -> bool:
        if self._limit and self._connections.logins.blocks_process:
            self._limit = 0
            self._log.write(
                "psycopg2 blocks all greenlets of gevent or eventlet, so leases are polled"
                " instead of awaited: use psycogreen or psycopg 3"
            )
        limit = min(self._limit, self._connections.most_waits())
        with self._lock:
            return len(self._queues) <= limit or tenure.names in islice(self._queues, int(limit))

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
            call.ask_alone(session, flight)
        finally:
            self._connections.give_back(session)
        call.set()
        flight.set()

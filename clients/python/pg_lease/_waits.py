"""Queues the callers that wait for a lease, and runs their waits on the server.

Invariant: callers that wait for the same names form a queue, and only the first of them contacts
the server. The oldest queues each get a connection, and the others poll. Unless the application or
its pool sets a limit, four queues get one, and more while the server has spare slots. Behind a
pooler and on the hosted script, waiters that can keep a place ask for a connection only if the
application has set a limit.
"""

import math
import threading
from functools import partial
from itertools import islice

from . import _timeouts as timeouts
from ._calls import AnyCall
from ._clock import Latch, clock
from ._db.connections import Connections
from ._db.session import Session
from ._process import Process
from ._tenure import Tenure
from ._timeouts import Timing

_MIN_WAITS = 4
_MAX_USAGE = 50  # Additional waiters connect only below this percentage of max_connections.

_GREENLET_WARNING = (
    "psycopg2 blocks all greenlets of gevent or eventlet, so waiters poll instead of blocking on"
    " the server: use psycogreen or psycopg 3"
)


class Waits:
    """The queues inside the process, and the limit on waiters with a connection.

    Acquisitions call it from any thread, and each wait on the server runs in a worker. `_lock`
    protects the queues and the adaptive limit.
    """

    def __init__(
        self, connections: Connections, limit: int | None, pool_size: float, process: Process
    ) -> None:
        self._connections = connections
        self._process = process
        has_pool = 0 < pool_size < math.inf
        self.has_option = limit is not None  # The application has set `waits`.
        self._adapts = limit is None and not has_pool  # The limit follows the server's spare slots.
        default = (int(pool_size) - 1) // 2 if has_pool else _MIN_WAITS
        self._limit = default if limit is None else limit
        self._is_server_full = False
        self._next_check = 0.0
        self._has_warned = False
        self._lock = threading.Lock()
        self._queues: dict[tuple[str, ...], dict[Tenure, Latch]] = {}

    def enter(self, tenure: Tenure) -> Latch:
        """Joins the queue if necessary.

        The returned latch is set when the tenure is at the front.
        """
        with self._lock:
            queue = self._queues.setdefault(tenure.names, {})
            at_front = queue.setdefault(tenure, Latch())
            if len(queue) == 1:
                at_front.set()
            return at_front

    def leave(self, tenure: Tenure) -> None:
        """Leaves the queue. It is safe to call again, even after a signal has interrupted it."""
        with self._lock:
            queue = self._queues.get(tenure.names)
            if queue is None:
                return
            # The remaining waiters become the youngest queue.
            if next(iter(queue), tenure) is tenure:
                del self._queues[tenure.names]
                self._queues[tenure.names] = queue
            queue.pop(tenure, None)
            if queue:
                next(iter(queue.values())).set()
            else:
                del self._queues[tenure.names]
            # The spare slots may be gone by the time they are needed again.
            if self._adapts and len(self._queues) < self._limit:
                self._limit, self._is_server_full = max(len(self._queues) + 1, _MIN_WAITS), False

    def first(self, tenure: Tenure) -> Tenure:
        with self._lock:
            return next(iter(self._queues.get(tenure.names) or [tenure]))

    def may_use_server(self, tenure: Tenure) -> bool:
        if self._limit and self._connections.connector.blocks_process:
            with self._lock:
                if not self._has_warned:
                    self._has_warned = True
                    self._process.log.write(_GREENLET_WARNING)
            return False
        limit = int(min(self._limit, self._connections.max_waits()))
        with self._lock:
            return len(self._queues) <= limit or tenure.names in islice(self._queues, limit)

    def claim_slot_check(self) -> bool:
        """Returns true for the one waiter that has to send `check_spare_slots` now."""
        with self._lock:
            is_due = self._is_server_full and clock() >= self._next_check
            if is_due:
                self._next_check = clock() + timeouts.SPARE_CHECK_INTERVAL
            return is_due

    def check_spare_slots(self, timing: Timing, session: Session) -> None:
        """Lets one more name wait on the server if slots have become free there."""
        if session.has_spare_slots(_MAX_USAGE, clock() + timing.attempt_timeout):
            count = self._connections.count_waits()
            with self._lock:
                self._limit, self._is_server_full = max(self._limit, count + 1), False

    def send(self, call: AnyCall, may_block: bool) -> None:
        """Runs a wait in a worker, because a signal could not interrupt psycopg2 in this thread."""
        self._process.threads.submit(partial(self._execute, call))

    def _execute(self, call: AnyCall) -> None:
        until = call.since + call.queue_timeout
        try:
            session = self._connections.check_out("wait", call.connect_timeout, until)
        except Exception as error:
            call.leave(error)
            return
        completion = Latch()
        try:
            session.keep_alive()
            self._adapt(session, call)
            call.run_alone(session, completion)
        except Exception as error:
            call.leave(error)
        finally:
            self._connections.check_in(session)
        call.set()
        completion.set()

    def _adapt(self, session: Session, call: AnyCall) -> None:
        """Raises the limit by one if the server has spare slots, and lowers it by one otherwise."""
        count = self._connections.count_waits()
        if not self._adapts or count < _MIN_WAITS:
            return
        has_slot = session.has_spare_slots(_MAX_USAGE, clock() + call.timing.attempt_timeout)
        with self._lock:
            self._limit = max(self._limit, count + 1) if has_slot else max(count - 1, _MIN_WAITS)
            self._is_server_full = not has_slot

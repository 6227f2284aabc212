"""Shares a few connections among calls, and combines queued attempts and releases into batches.

Invariant: a call gets the result that it would have had alone. Only the library's threads send the
calls of other callers, so one caller's signal or cancellation never affects another.
"""

import threading
from collections import deque
from functools import partial
from itertools import chain

from . import _timeouts as timeouts
from ._calls import BatchItem, Call
from ._clock import Latch, clock, run_round
from ._db.connections import Connections
from ._db.session import Session
from ._db.statements import BATCH, POLLS, elements
from ._errors import Unanswered, Unconnected, sqlstate
from ._process import Process

_MAX_BATCH = 64  # This is a transaction's usual share of the server's lock table.


class Batches:
    """Queues calls, and sends them from at most `limit` threads at a time.

    Any thread may call `send`, and appends to the queues without a lock. `_lock` protects removal
    from the queues, the set of senders and the current batch.
    """

    def __init__(self, connections: Connections, limit: int, process: Process) -> None:
        self._connections = connections
        self._limit = limit
        self._process = process
        self._lock = threading.Lock()
        self._together: deque[Call] = deque()
        self._alone: deque[Call] = deque()
        self._sending: dict[int, list[Call]] = {}  # The key is the ID of the sending thread.
        self._is_starting = False  # A worker has been asked to send, but has not started yet.
        self._batch: list[Call] | None = None  # This is the latest batch, while it is in flight.
        self._late_at = 0.0
        self._progress = 0.0  # A call last succeeded at this time.
        self._alone_until = 0.0

    def send(self, call: Call, may_block: bool) -> None:
        """Starts a call. It runs in this thread if it may block and nothing is queued before it."""
        if may_block and self._send_here(call):
            return
        item = call.item
        is_together = item and (item.kind == "poll" or call.since >= self._alone_until)
        queue = self._together if is_together else self._alone
        (queue.appendleft if call.is_urgent else queue.append)(call)
        self._add_sender()
        self._process.timer.ensure(self._watch, call.since + timeouts.SLOW_BATCH_DELAY)

    def _send_here(self, call: Call) -> bool:
        me = threading.get_ident()
        try:
            with self._lock:
                if self._together or self._alone or self._batch or not self._has_capacity():
                    return False
                self._sending[me] = []
            session = self._connections.check_out_own()
            if not session:
                return False
            try:
                call.run_alone(session, None)
            finally:
                self._connections.check_in(session)
        finally:
            self._sending.pop(me, None)
        if self._together or self._alone:
            self._add_sender()
        call.set()
        return True

    def _has_capacity(self) -> bool:
        return len(self._sending) + self._is_starting < self._limit

    def _is_batch_due(self) -> bool:
        return bool(self._together) and (not self._batch or clock() >= self._late_at)

    def _add_sender(self) -> None:
        """Starts another sender if it would have something to send."""
        if self._is_starting or not (self._alone or self._is_batch_due()):
            return
        with self._lock:
            if not self._is_starting and self._has_capacity():
                self._process.threads.submit(self._serve)
                self._is_starting = True

    def _serve(self) -> None:
        with self._lock:
            self._is_starting = False
            calls = self._choose()
        while calls:
            if self._alone or self._together:
                self._add_sender()
            self._execute(calls)
            with self._lock:
                if self._batch is calls:
                    self._batch = None
                del self._sending[threading.get_ident()]
                calls = self._choose()

    def _choose(self) -> list[Call]:
        """Returns the next batch or single call for this thread. The caller holds the lock."""
        for queue in (self._together, self._alone):
            while queue and queue[0].is_set:
                queue.popleft()
        calls, single = [], self._alone[0] if self._alone else None
        if self._is_batch_due() and not (single and _precedes(single, self._together[0])):
            calls = [self._together.popleft() for _ in range(min(len(self._together), _MAX_BATCH))]
            self._batch, self._late_at = calls, clock() + timeouts.SLOW_BATCH_DELAY
        elif single:
            calls = [self._alone.popleft()]
        if calls:
            self._sending[threading.get_ident()] = calls
        return calls

    def _execute(self, calls: list[Call]) -> None:
        try:
            timeout = max(call.connect_timeout for call in calls)
            session = self._connections.check_out("call", timeout)
        except Exception as error:
            run_round([partial(call.leave, error) for call in calls])
            return
        completion = Latch()
        try:
            if len(calls) > 1:
                calls = self._run_batch(session, calls, completion)
            else:
                calls[0].run_alone(session, completion)
        finally:
            self._connections.check_in(session)
        if calls and not calls[0].error:
            self._progress = clock()
        run_round([*[call.set for call in calls], completion.set])

    def _run_batch(self, session: Session, calls: list[Call], completion: Latch) -> list[Call]:
        """Returns the calls that have an outcome, and queues the others to be sent alone."""
        if "batches" not in session.server.features:
            self._alone_until = clock() + timeouts.BATCH_RETRY_INTERVAL
        has_batches = clock() >= self._alone_until
        items = {
            call: item
            for call in calls
            if (item := call.item)
            and (has_batches or item.kind == "poll")
            and call.begin(session, completion, is_alone=False)
        }
        completed = []
        try:
            results = _query(session, BATCH if has_batches else POLLS, items)
        except Unanswered as error:
            completed = list(items)
            for call in completed:
                call.note(None, error)
        # The cause may be a single name, or a privilege that the role lacks.
        except Exception as error:
            if sqlstate(error).startswith("42"):
                self._alone_until = clock() + timeouts.BATCH_RETRY_INTERVAL
        else:
            completed = list(results)
            for call, result in results.items():
                call.note(None if result == "0" else result)
        if len(completed) < len(calls):
            for call in reversed(calls):
                if call not in completed:
                    call.sent = call.item = None
                    self._alone.appendleft(call)
        return completed

    def _watch(self) -> None:
        """Runs on the timer.

        Fails calls that have timed out, and lets a batch follow a late one.
        """
        with self._lock:
            calls = list(chain(self._together.copy(), self._alone.copy(), *self._sending.values()))
        now = clock()
        for call in calls:
            if call.sent is not None:
                is_late = now >= call.sent + call.timing.attempt_timeout
                if is_late and call.leave(Unconnected("the server did not answer in time")):
                    self._connections.close_idle()  # The next attempt needs a new connection.
            # A long queue is no error while it moves.
            elif (stalled := now - max(call.since, self._progress)) >= timeouts.STALL_TIMEOUT:
                timeout = self._connections.total_timeout(call.connect_timeout)
                if stalled >= min(call.queue_timeout, timeout):
                    call.leave(self._connections.timeout_error())
        self._add_sender()
        if calls:
            self._process.timer.set(self._watch, now + timeouts.SLOW_BATCH_DELAY)


def _precedes(call: Call, other: Call) -> bool:
    return call.is_urgent or call.since < other.since


def _query(session: Session, statement: str, items: dict[Call, BatchItem]) -> dict[Call, str]:
    """Sends a batch, and returns the results of the calls that need not be sent again alone."""
    if not items:
        return {}
    releases = {call: item for call, item in items.items() if item.kind == "release"}
    attempts = {call: item for call, item in items.items() if item.kind != "release"}
    arrays = {
        key: [item[index] for item in group.values()]
        for group, keys in ((releases, "released holder keep"), (attempts, "name owner ttl"))
        for index, key in enumerate(keys.split())
    }
    until = clock() + max(call.timing.attempt_timeout for call in items)
    results = elements(session.query(statement, arrays, until))
    return {call: each for call, each in zip([*releases, *attempts], results, strict=True) if each}

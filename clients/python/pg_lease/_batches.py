"""Shares a few connections among calls. Tries and releases that wait share a statement, too.

Invariant: a call gets the answer that it would have got alone. Only threads of the library send
calls of other callers, so a caller's signal or cancellation costs no other call its answer.
"""

import threading
from collections import deque
from functools import partial
from itertools import chain

from . import _timeouts as timeouts
from ._calls import Call, Change
from ._clock import Clock, Latch, clock, run_round
from ._db.connections import Connections, Purpose
from ._db.session import Session
from ._db.statements import BATCH, POLLS, elements
from ._errors import Unanswered, Unconnected, sqlstate
from ._workers import Workers

_LARGEST = 64  # a transaction's usual share of the server's lock table


class Batches:
    def __init__(
        self, connections: Connections, limit: int, timer: Clock, threads: Workers
    ) -> None:
        self._connections = connections
        self._limit = limit
        self._timer = timer
        self._threads = threads
        self._lock = threading.Lock()
        self._together: deque[Call] = deque()
        self._alone: deque[Call] = deque()
        self._sending: dict[int, list[Call]] = {}  # by the thread
        self._is_starting = False  # a thread is about to send
        self._batch: list[Call] | None = None  # the last one, while it is under way
        self._late_at = 0.0
        self._progress = 0.0  # when a call has last succeeded
        self._alone_until = 0.0

    def send(self, call: Call, may_block: bool) -> None:
        """Starts a call. It runs in this thread if it may block, and would wait for nothing."""
        if may_block and self._send_here(call):
            return
        change = call.change
        is_together = change and (change.is_poll or call.since >= self._alone_until)
        queue = self._together if is_together else self._alone
        (queue.appendleft if call.is_urgent else queue.append)(call)
        self._staff()
        self._timer.ensure(self._watch, call.since + timeouts.LATE_BATCH_TIMEOUT)

    def _send_here(self, call: Call) -> bool:
        me = threading.get_ident()
        try:
            with self._lock:
                if self._together or self._alone or self._batch or not self._has_room():
                    return False
                self._sending[me] = []
            session = self._connections.take_own()
            if not session:
                return False
            try:
                call.ask_alone(session, None)
            finally:
                self._connections.give_back(session)
        finally:
            self._sending.pop(me, None)
        if self._together or self._alone:
            self._staff()
        call.set()
        return True

    def _has_room(self) -> bool:
        return len(self._sending) + self._is_starting < self._limit

    def _is_batch_due(self) -> bool:
        return bool(self._together) and (not self._batch or clock() >= self._late_at)

    def _staff(self) -> None:
        """Starts one more sender if it would have work."""
        if self._is_starting or not (self._alone or self._is_batch_due()):
            return
        with self._lock:
            if not self._is_starting and self._has_room():
                self._threads.submit(self._serve)
                self._is_starting = True

    def _serve(self) -> None:
        with self._lock:
            self._is_starting = False
            calls = self._choose()
        while calls:
            if self._alone or self._together:
                self._staff()
            self._carry_out(calls)
            with self._lock:
                if self._batch is calls:
                    self._batch = None
                del self._sending[threading.get_ident()]
                calls = self._choose()

    def _choose(self) -> list[Call]:
        """Returns the next batch, or a single call, for this thread. The caller has the lock."""
        for queue in (self._together, self._alone):
            while queue and queue[0].is_set:
                queue.popleft()
        calls, single = [], self._alone[0] if self._alone else None
        if self._is_batch_due() and not (single and _precedes(single, self._together[0])):
            calls = [self._together.popleft() for _ in range(min(len(self._together), _LARGEST))]
            self._batch, self._late_at = calls, clock() + timeouts.LATE_BATCH_TIMEOUT
        elif single:
            calls = [self._alone.popleft()]
        if calls:
            self._sending[threading.get_ident()] = calls
        return calls

    def _carry_out(self, calls: list[Call]) -> None:
        try:
            session = self._connections.take(Purpose.CALL, max(call.login_time for call in calls))
        except Exception as error:
            run_round([partial(call.leave, error) for call in calls])
            return
        flight = Latch()
        try:
            if len(calls) > 1:
                calls = self._ask_together(session, calls, flight)
            else:
                calls[0].ask_alone(session, flight)
        finally:
            self._connections.give_back(session)
        if calls and not calls[0].error:
            self._progress = clock()
        run_round([*[call.set for call in calls], flight.set])

    def _ask_together(self, session: Session, calls: list[Call], flight: Latch) -> list[Call]:
        """Returns the calls that have an outcome. Puts the others first in the queue, alone."""
        if "batches" not in session.server.features:
            self._alone_until = clock() + timeouts.BATCH_RETRY_INTERVAL
        has_batches = clock() >= self._alone_until
        changes = {
            call: change
            for call in calls
            if (change := call.change)
            and (has_batches or change.is_poll)
            and call.begin(session, flight, is_alone=False)
        }
        answered = []
        try:
            answers = _ask(session, BATCH if has_batches else POLLS, changes)
        except Unanswered as error:
            answered = list(changes)
            for call in answered:
                call.note(None, error)
        except Exception as error:  # the cause may be one name, or a right that the role lacks
            if sqlstate(error).startswith("42"):
                self._alone_until = clock() + timeouts.BATCH_RETRY_INTERVAL
        else:
            answered = list(answers)
            for call, answer in answers.items():
                call.note(None if answer == "0" else answer)
        if len(answered) < len(calls):
            for call in reversed(calls):
                if call not in answered:
                    call.sent = call.change = None
                    self._alone.appendleft(call)
        return answered

    def _watch(self) -> None:
        """Ends the calls whose own limit has passed, and lets a batch follow a late one."""
        with self._lock:
            calls = list(chain(self._together.copy(), self._alone.copy(), *self._sending.values()))
        now = clock()
        for call in calls:
            if call.sent is not None:
                is_late = now >= call.sent + call.timing.attempt_timeout
                if is_late and call.leave(Unconnected("no answer in time")):
                    self._connections.close_idle()  # its next try needs a new connection
            # A long queue is no error while it moves.
            elif (stalled := now - max(call.since, self._progress)) >= timeouts.STALL_TIMEOUT:
                if stalled >= min(call.patience, self._connections.patience(call.login_time)):
                    call.leave(self._connections.excuse())
        self._staff()
        if calls:
            self._timer.set(self._watch, now + timeouts.LATE_BATCH_TIMEOUT)


def _precedes(call: Call, other: Call) -> bool:
    return call.is_urgent or call.since < other.since


def _ask(session: Session, statement: str, changes: dict[Call, Change]) -> dict[Call, str]:
    """Returns the answers of the calls that need not ask alone."""
    if not changes:
        return {}
    releases = {call: change for call, change in changes.items() if change.is_release}
    tries = {call: change for call, change in changes.items() if not change.is_release}
    arrays = {
        key: [change[place] for change in group.values()]
        for group, keys in ((releases, "released holder keep"), (tries, "name owner ttl"))
        for place, key in enumerate(keys.split())
    }
    until = clock() + max(call.timing.attempt_timeout for call in changes)
    answers = elements(session.ask(statement, arrays, until))
    return {call: each for call, each in zip([*releases, *tries], answers, strict=True) if each}

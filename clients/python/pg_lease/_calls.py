"""A call: one or more statements that need a connection, packaged as a step of a generator.

Invariant: a call ends exactly once, and if it ends before it was sent, it is never sent.
"""

import math
import threading
from collections.abc import Callable
from typing import Any, Literal, NamedTuple

from . import _timeouts as timeouts
from ._clock import Latch, clock
from ._db.session import Server, Session
from ._errors import Unanswered, Unconnected
from ._steps import Step, Steps
from ._timeouts import Timing

# The stage of a call's tenure decides how the call queues and connects:
# - acquiring: It joins the end of the queue.
# - holding: The lease can expire, so it goes to the front, and connecting times out sooner.
# - deferred: Like holding, but it has met a lock, so it joins the end and stalls no other call.
Stage = Literal["acquiring", "holding", "deferred"]
# A waiter that does not block sends polls, which keep its place, or else retries, which keep none.
ItemKind = Literal["attempt", "retry", "poll", "release"]
type AnyCall = Call[Any]


class BatchItem(NamedTuple):
    """An attempt, poll or release of one lease, in the form that a batch needs."""

    name: str
    owner: str
    time: str | None  # This is the TTL of an attempt, or the `keep` of a release.
    kind: ItemKind


class Call[T = str | None](Step):
    """A job that is waiting for a connection or running on one.

    `yield from call` returns the result, or raises the error. The sending thread and any thread
    that aborts the call race to end it, so `_lock` protects `_session`, `_is_over` and the outcome.
    """

    def __init__(
        self,
        send: Callable[[AnyCall, bool], object],
        job: Callable[[Session], T],
        timing: Timing,
        queue_timeout: float = math.inf,
        item: BatchItem | None = None,
        stage: Stage = "acquiring",
    ) -> None:
        """Prepares a call without sending it.

        queue_timeout: Shortens the wait for a connection.
        item: Lets a batch do the same as `job`.
        """
        super().__init__()
        self.timing = timing
        self.item = item
        self.queue_timeout = queue_timeout
        self.is_urgent = stage == "holding"
        usual = timeouts.DRIVER_CONNECT_TIMEOUT
        self.connect_timeout = usual if stage == "acquiring" else timing.renewal_connect_timeout
        self.since = clock()
        self.sent: float | None = None
        self.server: Server | None = None  # The call was sent to this server.
        # This latch is set when another thread has finished the call's statements.
        self.completion: Latch | None = None
        # This process began to release the lease while this attempt for it was being sent.
        self.has_overtaken_release = False
        self.result: T | None = None
        self.error: Exception | None = None
        self._send = send
        self._job = job
        self._lock = threading.Lock()
        self._session: Session | None = None  # This is set only while the job runs alone.
        self._is_over = False

    def __iter__(self) -> Steps[T | None]:
        yield self
        if self.error:
            raise self.error
        return self.result

    def start(self, may_block: bool) -> None:
        self._send(self, may_block)

    def abort(self) -> None:
        """Cancels the job. A batch continues without the call, because others need its response."""
        with self._lock:
            if self._session:
                self._session.cancel()
        self.leave(Unconnected("the call was cancelled"))

    def leave(self, error: Exception) -> bool:
        """Fails a call that is waiting for a connection or a batch. Returns false for any other."""
        with self._lock:
            if self._session or self._is_over:
                return False
            self.error = error if self.sent is None else Unanswered(str(error))
            self._is_over = True
        self.set()
        return True

    def begin(self, session: Session, completion: Latch | None, is_alone: bool) -> bool:
        """Marks the call as sent. Returns false if it has already ended."""
        with self._lock:
            if self._is_over:
                return False
            self.sent, self.server, self.completion = clock(), session.server, completion
            self._session = session if is_alone else None
            return True

    def run_alone(self, session: Session, completion: Latch | None) -> None:
        """Runs the job. The sender sets the latch afterwards, when the connection is free again."""
        try:
            if self.begin(session, completion, is_alone=True):
                self.result = self._job(session)
        except Exception as error:
            self.error = error
        finally:
            with self._lock:
                self._session, self._is_over = None, True

    def note(self, result: T | None, error: Exception | None = None) -> None:
        """Stores the call's outcome from a batch. The sender then sets the latch."""
        with self._lock:
            if not self._is_over:
                self.result, self.error, self._is_over = result, error, True

"""A call: statements that need a connection, as a step of a generator.

Invariant: a call ends once. If it ends before it was sent, it is never sent.
"""

import math
import threading
from collections.abc import Callable
from typing import NamedTuple

from . import _timeouts as timeouts
from ._clock import Latch, clock
from ._db.session import Session
from ._errors import Unanswered, Unconnected
from ._steps import Step, Steps
from ._timeouts import Timing


class BatchItem(NamedTuple):
    """A try or release of one lease, as a batch needs it. Its answer is None for false."""

    name: str
    owner: str
    time: str | None  # the ttl, or the time to keep
    is_release: bool = False
    is_poll: bool = False


class Call(Step):
    """`yield from call` returns the answer, or raises the error."""

    def __init__(
        self,
        send: "Callable[[Call, bool], object]",
        job: Callable[[Session], str | None],
        timing: Timing,
        queue_timeout: float = math.inf,
        item: BatchItem | None = None,
        *,
        is_urgent: bool = False,
        is_holding: bool = False,
    ) -> None:
        """change: May replace the job. patience: Shortens the wait for a connection.

        is_holding: The lease is held, so a login that hangs is soon replaced.
        """
        super().__init__()
        self.timing = timing
        self.item = item
        self.queue_timeout = queue_timeout
        self.is_urgent = is_urgent
        # The driver's limit for a login. libpq can end up to a second early.
        usual = timeouts.CONNECT_TIMEOUT + 1
        self.connect_timeout = timing.renewal_connect_timeout if is_holding else usual
        self.since = clock()
        self.sent: float | None = None
        self.schema = ""
        self.completion: Latch | None = None  # the end of its statements in another thread
        self.result: str | None = None
        self.error: Exception | None = None
        self._send = send
        self._job = job
        self._lock = threading.Lock()
        self._session: Session | None = None  # while the job runs
        self._is_over = False

    def __iter__(self) -> Steps[str | None]:
        yield self
        if self.error:
            raise self.error
        return self.result

    def start(self, may_block: bool) -> None:
        self._send(self, may_block)

    def abort(self) -> None:
        """Cancels the job. Leaves a batch at once, because other calls need its answer."""
        with self._lock:
            if self._session:
                self._session.cancel()
        self.leave(Unconnected("the call was given up"))

    def leave(self, error: Exception) -> bool:
        """Ends a call that waits for a connection or for a batch. Returns false for others."""
        with self._lock:
            if self._session or self._is_over:
                return False
            self.error = error if self.sent is None else Unanswered(str(error))
            self._is_over = True
        self.set()
        return True

    def begin(self, session: Session, completion: Latch | None, is_alone: bool) -> bool:
        """Precedes the statements. Returns false if the call has ended."""
        with self._lock:
            if self._is_over:
                return False
            self.sent, self.schema, self.completion = clock(), session.server.schema, completion
            self._session = session if is_alone else None
            return True

    def run_alone(self, session: Session, completion: Latch | None) -> None:
        """Runs the job. The caller sets the latch when the connection is free again."""
        try:
            if self.begin(session, completion, is_alone=True):
                self.result = self._job(session)
        except Exception as error:
            self.error = error
        finally:
            with self._lock:
                self._session, self._is_over = None, True

    def note(self, result: str | None, error: Exception | None = None) -> None:
        """Notes the outcome of a batch. The caller then sets the latch."""
        with self._lock:
            if not self._is_over:
                self.result, self.error, self._is_over = result, error, True

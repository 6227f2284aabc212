"""Decides whether a batch may overlap the previous one, and opens connections for that.

Waiting for the previous batch pays if the server is near or the batches are large, and both show as
a short response time per call. Otherwise it only adds a round trip and a flush to each call.

Invariant: overlap never borrows or takes the renewer's connection, and its errors reach nobody.
"""

import threading
from contextlib import suppress

from . import _timeouts as timeouts
from ._clock import Job, clock
from ._db.connections import Connections
from ._db.session import Session

# Overlap is allowed only below this percentage of max_connections. It merely saves time, so it
# leaves most slots for the application's pools to grow into.
_MAX_USAGE = 25


class Overlap:
    """All sending threads call it. The one that is adding a connection holds `_adding`.

    The times need no lock, because a stale value affects only one choice.
    """

    def __init__(self, connections: Connections, limit: int) -> None:
        self._connections = connections
        self._limit = limit
        self._fast_at = clock()  # The last fast response arrived at this time.
        self.is_slow = False
        # The server had spare slots at the last check. Even overlap on an idle connection needs
        # that, because the next call may have to open another one.
        self._is_allowed = False
        self._adding = threading.Lock()
        self._retry_at = 0.0

    def note_response(self, sent: float, calls: int) -> None:
        """Measures a statement for this many calls, which has just succeeded."""
        now = clock()
        if now - sent < calls * timeouts.FAST_CALL_TIME:
            self._fast_at = now
        self.is_slow = now > self._fast_at + timeouts.FAST_CALL_WINDOW

    def is_possible(self) -> bool:
        return self.is_slow and self._is_allowed and self._connections.has_spare()

    def check_out(self) -> Session | None:
        """Returns the connection for an overlapping statement, or None if that has to wait."""
        return self._connections.check_out_own(only_spare=True) if self.is_possible() else None

    def wants_connection(self) -> bool:
        return self.is_slow and clock() >= self._retry_at and not self.is_possible()

    def add_connection(self, before_connect: Job) -> None:
        """Opens a connection if the server has spare slots. It blocks, but never raises."""
        if not self._adding.acquire(blocking=False):
            return
        with suppress(Exception):
            needs_check = not self._is_allowed or self._connections.may_add_spare(self._limit)
            if needs_check and (session := self._connections.check_out_own(only_spare=True)):
                self._retry_at = clock() + timeouts.OVERLAP_RETRY_INTERVAL
                self._is_allowed = self._has_spare_slots(session)
                if self._is_allowed and self._connections.may_add_spare(self._limit):
                    before_connect()
                    if self._connections.add_spare(session.user):
                        self._retry_at = 0
        self._adding.release()

    def _has_spare_slots(self, session: Session) -> bool:
        try:
            return session.has_spare_slots(_MAX_USAGE, clock() + timeouts.STATEMENT_TIMEOUT)
        finally:
            self._connections.check_in(session)

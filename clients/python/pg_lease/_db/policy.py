"""Decides whether the library opens a connection, or borrows one from the application's pool.

Connections are scarce under a tight CONNECTION LIMIT, and for a minute after the pool has served in
place of a slow or failed login. A limit is tight if less than half of it would be free with this
process's pool fully connected.

Invariant: where connections are scarce, the pool comes first, so that the server does not refuse
the application because of the library. Any thread calls these methods, without a lock.
"""

import math
from collections.abc import Container
from enum import Enum, auto

from .. import _timeouts as timeouts
from .._clock import clock
from .session import Session
from .sources import Source


class Route(Enum):
    CONNECT = auto()
    BORROW = auto()


class Policy:
    def __init__(self, source: Source) -> None:
        self._source = source
        self.has_choice = source.can_connect and source.can_borrow
        # The CONNECTION LIMIT of the role or the database. Until it is known, a login could take
        # the slot of one that the application needs.
        starts_with_loan = self.has_choice and source.passes_refusals
        self._limit: float | None = None if starts_with_loan else math.inf
        self._is_tight = starts_with_loan
        self._counted_at = -math.inf
        self._served_at = -math.inf
        self._failed_at = -math.inf

    @property
    def is_unknown(self) -> bool:
        return self._limit is None and self.prefers_pool

    @property
    def is_tight(self) -> bool:
        return self._is_tight and self._can_spare_loan()

    @property
    def prefers_pool(self) -> bool:
        return (self._is_tight or self._has_login_trouble()) and self._can_spare_loan()

    @property
    def is_count_due(self) -> bool:
        """Whether other processes may have changed how much of a limit is free."""
        is_limited = self._limit is not None and self._limit < math.inf
        return is_limited and self._source.has_queue and self._is_count_old()

    def inspect(self, session: Session, until: float) -> None:
        """Counts on each connection that the library has opened, and on a borrowed one if due."""
        if self.has_choice and (not session.is_borrowed or self._is_count_old()):
            self.count(session, until)

    def count(self, session: Session, until: float) -> None:
        """Reads the limit, and finds out whether it is tight."""
        source, limit = self._source, session.connection_limit(until)
        if limit == math.inf:
            is_tight = False
        elif not source.has_queue:  # a loan can fail a request, so any spare slot is used first
            is_tight = source.capacity() >= limit
        elif source.capacity() > limit / 2:
            # The count could miss connections of the pool, after a failover or behind a pooler.
            is_tight = True
        elif source.passes_refusals and source.count_open() < source.pool_size:
            # Idle processes make a shared limit look generous. When their load grows, the server
            # refuses the connections that their engines open, and each refusal fails a request.
            is_tight = True
        else:
            unopened = source.capacity() - source.count_open()
            is_tight = session.slots_until_half_full(until) < unopened
        self._limit, self._is_tight, self._counted_at = limit, is_tight, clock()

    def note_failed_count(self) -> None:
        """Assumes that the server has refused the connection for the count because it is full."""
        self._is_tight = True

    def note_failed_connect(self) -> None:
        self._failed_at = clock()

    def note_pool_connected(self) -> None:
        self._failed_at = -math.inf

    def note_fallback(self) -> None:
        """Follows a loan that has replaced a slow or failed login."""
        self._served_at = clock()

    def first_route(self, own: int, waited: float = math.inf) -> Route:
        """own: The number of the library's own connections."""
        if not self.has_choice:
            return Route.CONNECT if self._source.can_connect else Route.BORROW
        if self._was_refused():
            return Route.BORROW
        if not self.prefers_pool:
            is_open = self._has_capacity(own) or not self._can_spare_loan()
        elif self._limit is None:
            is_open = waited >= timeouts.POOL_HEAD_START and self._source.is_full()
        else:
            is_open = self._has_capacity(own) and self._source.is_full()
        return Route.CONNECT if is_open else Route.BORROW

    def may_fall_back(self, route: Route, own: int, failed: Container[Route]) -> bool:
        """Returns whether this way may follow the first one, which is slow or has failed."""
        if route == Route.BORROW or Route.BORROW in failed:
            return True
        source = self._source
        is_harmful = source.passes_refusals and source.is_full() and not self._has_capacity(own)
        return not is_harmful and clock() >= self._failed_at + timeouts.FALLBACK_TIMEOUT

    def better_route(self, kept: Session, own: int) -> Route | None:
        """Returns how to replace the connection that is kept for the leases, if it is in the way.

        A loan keeps the work from having the whole pool. A connection of the library can have the
        slot, in a pooler or under a limit, for which a connection of a pool waits.
        """
        is_full = self._source.is_full()
        if self._has_login_trouble() or kept.assumes_spare_slots:
            return (
                Route.BORROW if self.prefers_pool and not is_full and not kept.is_borrowed else None
            )
        can_log_in = self.first_route(own) == Route.CONNECT
        return Route.CONNECT if can_log_in and kept.is_borrowed and is_full else None

    def pool_slots_for_waits(self) -> float:
        """Waits that borrow leave one connection of the pool to calls, and one to the work."""
        return max(self._source.capacity() - 2, 0) if self._source.can_borrow else 0

    def spare_slots(self) -> float:
        """Returns how many connections of its own the library may have beside the whole pool."""
        if not self._source.can_connect:
            return 0
        if not self._can_spare_loan():
            return math.inf
        if self._limit is None or self._has_login_trouble():
            return 0
        if self._limit == math.inf:
            return math.inf
        # After a refusal, other processes have the slots that this pool leaves.
        return 0 if self._was_refused() else max(self._limit - self._source.capacity(), 0)

    def _can_spare_loan(self) -> bool:
        """Returns false for a pool of one, whose connection is left to the work."""
        return self.has_choice and self._source.capacity() >= 2

    def _is_count_old(self) -> bool:
        return clock() >= self._counted_at + timeouts.LIMIT_CHECK_INTERVAL

    def _was_refused(self) -> bool:
        return clock() < self._failed_at + timeouts.REFUSAL_WINDOW

    def _has_login_trouble(self) -> bool:
        return clock() < self._served_at + timeouts.CONNECT_FAILURE_WINDOW

    def _has_capacity(self, own: int) -> bool:
        """Returns whether the limit allows one more connection beside the whole pool."""
        limit = self._limit
        return limit is None or limit == math.inf or own + self._source.capacity() < limit

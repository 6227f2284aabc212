"""Decides whether a new connection is the library's own or borrowed from the application's pool.

`Policy.first_route` is the decision table of doc/internals/libraries.md, and `_is_tight_limit` is
the rule for connection limits.

Invariant: under a tight limit the pool comes first, so that the server does not refuse the
application because of the library.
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
    """Remembers the connection limit and recent failures, and chooses a route from them.

    Any thread may call it. It has no lock, because a stale value affects only one choice. In all
    methods, `own` is the number of connections that the library has opened itself.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self.has_choice = source.can_connect and source.can_borrow
        # If a refused connection fails a request, the limit counts as tight until it has been read.
        self._is_tight = self.has_choice and source.passes_refusals
        # This is the CONNECTION LIMIT of the role or the database, or None while it is unknown.
        self._limit: float | None = None if self._is_tight else math.inf
        self._counted_at = self._fell_back_at = self._refused_at = -math.inf

    # The decisions

    def first_route(self, own: int, waited: float = math.inf) -> Route:
        """Returns the route to try first. The first matching row decides."""
        # The application passed settings, or a pool whose settings the library cannot read.
        if not self.has_choice:
            return Route.CONNECT if self._source.can_connect else Route.BORROW
        # Connecting has just failed, so even a full pool is the better choice.
        if self._is_in_refusal_window():
            return Route.BORROW
        # The pool has only one connection, which is left to the application.
        if not self._pool_can_share():
            return Route.CONNECT
        # Connecting failed or was slow in the last minute, or the limit is tight.
        if self.prefers_pool and not self._source.is_full():
            return Route.BORROW
        # The pool looks full, but may still be opening the connection that reads the limit.
        if self._limit is None and waited < timeouts.FULL_POOL_CHECK_TIMEOUT:
            return Route.BORROW
        # The pool is full or not preferred, so connect if the limit has a slot to spare beyond it.
        return Route.CONNECT if self._fits_limit(own) else Route.BORROW

    def may_fall_back(self, route: Route, own: int, failed: Container[Route]) -> bool:
        """Returns whether to try this route too, because the first one is slow or has failed."""
        if route == Route.BORROW or Route.BORROW in failed:
            return True
        source = self._source
        is_harmful = source.passes_refusals and source.is_full() and not self._fits_limit(own)
        return not is_harmful and clock() >= self._refused_at + timeouts.RECONNECT_DELAY

    def better_route(self, kept: Session, own: int) -> Route | None:
        """Returns how to replace the connection that is kept for renewals, or None to keep it.

        An own connection may occupy a slot that the pool is waiting for, in a pooler or under a
        limit. A borrowed one keeps the application from using its whole pool.
        """
        source = self._source
        if self._is_in_failure_window() or kept.assumes_spare_slots:
            should_borrow = self.prefers_pool and not source.is_full() and not kept.is_borrowed
            return Route.BORROW if should_borrow else None
        is_needed_by_pool = kept.is_borrowed and source.is_starved()
        should_connect = is_needed_by_pool and self.first_route(own) == Route.CONNECT
        return Route.CONNECT if should_connect else None

    def pool_slots_for_waits(self) -> float:
        """Waiters leave one pool connection to other calls, and one to the application."""
        return max(self._source.capacity() - 2, 0) if self._source.can_borrow else 0

    def spare_slots(self) -> float:
        """Returns how many own connections the library may have in addition to the whole pool."""
        if not self._pool_can_share():
            return math.inf if self._source.can_connect else 0
        if self._limit is None or self._is_in_failure_window():
            return 0
        if self._limit == math.inf:
            return math.inf
        # After a refusal, other processes evidently have the slots that this pool leaves free.
        return 0 if self._is_in_refusal_window() else max(self._limit - self._source.capacity(), 0)

    # The conditions

    @property
    def prefers_pool(self) -> bool:
        if not self.has_choice:  # Each check-in asks, so this saves reading the clock.
            return False
        return (self._is_tight or self._is_in_failure_window()) and self._pool_can_share()

    @property
    def is_tight(self) -> bool:
        return self._is_tight and self._pool_can_share()

    @property
    def is_limit_unknown(self) -> bool:
        return self._limit is None and self.prefers_pool

    def _pool_can_share(self) -> bool:
        return self.has_choice and self._source.capacity() >= 2

    def _fits_limit(self, own: int) -> bool:
        """Returns whether the limit allows one more connection in addition to the whole pool."""
        limit = self._limit
        return limit is None or limit == math.inf or own + self._source.capacity() < limit

    def _is_in_refusal_window(self) -> bool:
        return clock() < self._refused_at + timeouts.REFUSAL_WINDOW

    def _is_in_failure_window(self) -> bool:
        return clock() < self._fell_back_at + timeouts.CONNECT_FAILURE_WINDOW

    # The connection limit

    def _is_tight_limit(self, limit: float, session: Session, until: float) -> bool:
        """A limit is tight if less than half of it would be free with the pool fully connected."""
        source = self._source
        # Borrowing from a pool without a queue can fail a request, so any spare slot is used first.
        if not source.has_queue:
            return source.capacity() >= limit
        # The count could miss connections of the pool, after a failover or behind a pooler.
        if source.capacity() > limit / 2:
            return True
        # The count cannot see the connections that idle processes are about to open, and a refused
        # connection fails a request of an engine. So assume that four of them share the limit.
        is_idle = source.count_open() < source.pool_size
        if source.passes_refusals and is_idle and 4 * source.capacity() >= limit:
            return True
        unopened = source.capacity() - source.count_open()
        return session.slots_until_half_full(until) < unopened

    def count(self, session: Session, until: float) -> None:
        """Reads the limit, and counts the server's connections to find out whether it is tight."""
        limit = session.connection_limit(until)
        is_tight = limit < math.inf and self._is_tight_limit(limit, session, until)
        self._limit, self._is_tight, self._counted_at = limit, is_tight, clock()

    def inspect(self, session: Session, until: float) -> None:
        """Counts on each new own connection, and on a borrowed one if the last count is old."""
        if self.has_choice and (not session.is_borrowed or self._is_count_old()):
            self.count(session, until)

    @property
    def is_count_due(self) -> bool:
        """Whether other processes may have changed how much of a limit is free."""
        is_limited = self._limit not in (None, math.inf)
        return is_limited and self._source.has_queue and self._is_count_old()

    def _is_count_old(self) -> bool:
        return clock() >= self._counted_at + timeouts.LIMIT_CHECK_INTERVAL

    # What the connections report

    def note_failed_count(self) -> None:
        """Assumes that the server refused the connection for a count because it is full."""
        self._is_tight = True

    def note_failed_connect(self) -> None:
        self._refused_at = clock()

    def note_pool_connected(self) -> None:
        """The pool has opened a connection, so the server accepts new ones again."""
        self._refused_at = -math.inf

    def note_fallback(self) -> None:
        """A borrowed connection has stood in for a connect that was slow or failed."""
        self._fell_back_at = clock()

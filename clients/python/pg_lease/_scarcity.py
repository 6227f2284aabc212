"""Decides whether the library logs in, or borrows from the application's pool.

Invariant: where connections are scarce, the pool comes first, so that the server does not refuse
the application because of the library.
"""

import math
from collections.abc import Container
from enum import Enum, auto

from ._sources import Source
from ._times import clock

SLOW_TIME = 1  # after that time, the other way to a connection is tried, too

_SCARCE_TIME = 60  # after the pool has served instead of a login
_REFUSAL_TIME = 5  # after a failed login, the pool comes first even if it is full
_HEAD_START = 0.2  # of the logins of a pool, which counts as full before they have ended


class Way(Enum):
    CONNECT = auto()
    BORROW = auto()


class Scarcity:
    def __init__(self, source: Source) -> None:
        self._source = source
        self.has_choice = source.connects and source.lends
        # The CONNECTION LIMIT of the role or the database. Until it is known, a login could take
        # the place of one that the application needs.
        starts_with_loan = self.has_choice and source.passes_refusals
        self._limit: float | None = None if starts_with_loan else math.inf
        self._read_at = -math.inf
        self._served_at = -math.inf
        self._failed_at = -math.inf

    @property
    def is_unknown(self) -> bool:
        return self._limit is None and self.is_scarce

    @property
    def is_scarce(self) -> bool:
        """Is false beside a pool of one, whose connection is left to the work."""
        if not self.has_choice or self._source.capacity() < 2:
            return False
        if self._limit is None or self._has_login_trouble():
            return True
        # A loan from a pool without a queue can fail a request, so any room is used first.
        return self._limit < math.inf if self._source.has_queue else not self._has_room(0)

    def needs_limit(self, way: Way) -> bool:
        """Returns whether a new session should read the limit, which can change."""
        is_old = clock() >= self._read_at + _SCARCE_TIME
        return self.has_choice and (way == Way.CONNECT or is_old)

    def note_limit(self, limit: float) -> None:
        self._limit, self._read_at = limit, clock()

    def note_failed_login(self) -> None:
        self._failed_at = clock()

    def note_login_of_pool(self) -> None:
        self._failed_at = -math.inf

    def note_pool_has_served(self) -> None:
        """Follows a loan that has replaced a slow or failed login."""
        self._served_at = clock()

    def first_way(self, own: int, waited: float = math.inf) -> Way:
        """own: The number of the library's own connections."""
        if not self.has_choice:
            return Way.CONNECT if self._source.connects else Way.BORROW
        if clock() < self._failed_at + _REFUSAL_TIME:
            return Way.BORROW
        if not self.is_scarce:
            is_open = self._has_room(own) or self._source.capacity() < 2
        elif self._limit is None:
            is_open = waited >= _HEAD_START and self._source.is_full()
        else:
            is_open = self._has_room(own) and self._source.is_full()
        return Way.CONNECT if is_open else Way.BORROW

    def may_add(self, way: Way, own: int, failed: Container[Way]) -> bool:
        """Returns whether this way may follow the first one, which is slow or has failed."""
        if way == Way.BORROW or Way.BORROW in failed:
            return True
        source = self._source
        is_harmful = source.passes_refusals and source.is_full() and not self._has_room(own)
        return not is_harmful and clock() >= self._failed_at + SLOW_TIME

    def better_way(self, is_borrowed: bool, own: int) -> Way | None:
        """Returns how to replace the connection that is kept for the leases, if it is in the way.

        A loan keeps the work from having the whole pool. An own connection can have the place in
        a pooler for which a connection of the pool waits.
        """
        if self._has_login_trouble():
            can_borrow = self.is_scarce and not self._source.is_full()
            return Way.BORROW if can_borrow and not is_borrowed else None
        can_log_in = self.first_way(own) == Way.CONNECT
        return Way.CONNECT if can_log_in and is_borrowed and self._source.is_full() else None

    def loans_for_waits(self) -> float:
        """Waits that borrow leave one connection of the pool to calls, and one to the work."""
        return max(self._source.capacity() - 2, 0) if self._source.lends else 0

    def room(self) -> float:
        """Returns how many connections of its own the library may have beside the whole pool."""
        if not self._source.connects:
            return 0
        if not self.has_choice or self._source.capacity() < 2:
            return math.inf
        if self._limit is None or self._has_login_trouble():
            return 0
        if self._limit == math.inf:
            return math.inf
        is_refused = clock() < self._failed_at + _REFUSAL_TIME  # other processes share the limit
        return 0 if is_refused else max(self._limit - self._source.capacity(), 0)

    def _has_login_trouble(self) -> bool:
        return clock() < self._served_at + _SCARCE_TIME

    def _has_room(self, own: int) -> bool:
        """Returns whether the limit allows one more connection beside the whole pool."""
        limit = self._limit
        return limit is None or limit == math.inf or own + self._source.capacity() < limit

"""Paces a waiter that polls with a place. doc/internals/waiting.md has the protocol.

Invariant: each pause is a power-of-two fraction of the longest one, and ends on a multiple of its
length, so the polls of a process fall due together and share a statement.
"""

from . import _timeouts as timeouts
from ._clock import clock


def next_tick(step: float) -> float:
    return (clock() // step + 1) * step


class Place:
    """A waiter's position in the server's queue. Only the steps of its acquisition use it."""

    def __init__(self) -> None:
        self._position = 1
        self._moved_at = clock()

    def note(self, position: int) -> None:
        """Stores the result of a refused poll, which is 0 if the server could keep no place."""
        position = max(position, 1)
        if position != self._position:
            self._position, self._moved_at = position, clock()

    def next_poll(self) -> float:
        """Returns when to poll again, which is sooner near the front and while the queue moves."""
        pause = (clock() - self._moved_at) * timeouts.PLACE_PAUSE_RATIO
        pause = min(max(pause, timeouts.MIN_PLACE_PAUSE), timeouts.MAX_PLACE_PAUSE)
        step = timeouts.MAX_POLL_STEP
        while step > max(self._position * pause, timeouts.MIN_POLL_STEP):
            step /= 2
        return next_tick(step)

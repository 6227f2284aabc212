"""Decides when to repeat a statement after an error. An outage has one line in the log."""

from ._errors import log, one_line
from ._times import clock


class Outage:
    __slots__ = ("_shortest_pause", "_since", "message")

    def __init__(self, shortest_pause: float) -> None:
        self.message = ""  # of the last error; empty after a success
        self._shortest_pause = shortest_pause
        self._since = 0.0

    def end(self) -> None:
        self.message = ""

    def again(self, what: str, error: BaseException, limit: float) -> float:
        """Returns when to try again.

        The first time, that is at once. Then the pauses get longer, but leave time for some more
        tries before `limit`.
        """
        now = clock()
        is_first = not self.message
        self.message = one_line(error)
        if is_first:
            self._since = now
            log.warning("could not %s: %s", what, self.message)
            return now
        pause = min((now - self._since) / 4, (limit - now) / 10, 30)
        return now + max(pause, self._shortest_pause)

"""Writes what goes wrong in the background to the log.

Invariant: an outage has few lines, however many leases it hits and however often they try.
"""

import math
from functools import partial

from ._clock import Clock
from ._errors import log, one_line
from ._times import clock

_QUIET_TIME = 10


class Log:
    """Lets one message of each kind through in ten seconds, and then sums up the others."""

    def __init__(self, timer: Clock) -> None:
        self._timer = timer
        self._withheld: dict[str, list[str]] = {}

    def warn(self, kind: str, message: str, error: BaseException | None = None) -> None:
        if self.admits(kind, message):
            log.warning("%s", message, exc_info=error)

    def admits(self, kind: str, message: str) -> bool:
        """Returns whether the caller has to write the message. Does not wait."""
        empty: list[str] = []
        withheld = self._withheld.setdefault(kind, empty)
        if withheld is empty:
            self._timer.set(partial(self._sum_up, kind), clock() + _QUIET_TIME)
        else:
            withheld.append(message)
        return withheld is empty

    def flush(self) -> None:
        for kind in list(self._withheld):
            self._sum_up(kind)

    def _sum_up(self, kind: str) -> None:
        if withheld := self._withheld.pop(kind, None):
            more = f" (and {len(withheld) - 1} more like this)" if len(withheld) > 1 else ""
            log.warning("%s%s", withheld[-1], more)


class Outage:
    """Decides when to repeat a statement after an error, and logs only the first error."""

    __slots__ = ("_log", "_shortest_pause", "_since", "_verb")

    def __init__(self, log: Log, verb: str, shortest_pause: float) -> None:
        self._log = log
        self._verb = verb
        self._shortest_pause = shortest_pause
        self._since: float | None = None

    def end(self) -> None:
        self._since = None

    def again(self, what: str, error: BaseException, limit: float) -> float:
        """Returns when to try again.

        The first time, that is at once. Then the pauses get longer, but leave time for some more
        tries before `limit`. They end at a tenth of a second, so that many calls try together.
        """
        now = clock()
        if self._since is None:
            self._since = now
            self._log.warn(self._verb, f"could not {self._verb} {what}: {one_line(error)}")
            return now
        pause = min((now - self._since) / 4, (limit - now) / 10, 30)
        return math.floor((now + max(pause, self._shortest_pause)) * 10) / 10

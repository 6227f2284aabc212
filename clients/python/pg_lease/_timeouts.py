"""The times of a lease, in seconds. They are the same as in leasectl and in other languages."""

import math
import sys
import time
from datetime import timedelta
from functools import lru_cache, partial
from typing import Final

Seconds = float | timedelta

LOGIN_TIME = 10  # for a connection of a call that holds nothing yet
RELEASE_TIME = 5  # limit for the answer to a release
CANCEL_TIME = 2  # for the answer to a statement that is given up
_LONGEST_WAIT = 100 * 365 * 86400  # a longer one has no limit

if sys.platform == "linux":
    clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME)  # runs while the machine is suspended
else:
    clock = time.monotonic


def seconds(value: Seconds) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else float(value)


@lru_cache(64)
def interval(value: float | None) -> str | None:
    """Returns seconds as a text for the server."""
    return None if value is None or value == math.inf else f"{value:.6f} s"


class Times:
    """All calls with the same options share one object, so it never changes."""

    def __init__(self, ttl: float, grace: float, keep: float | None, wait: float) -> None:
        self.ttl: Final = ttl
        # From the signal to the last moment at which the work should end
        self.grace: Final = grace
        # No other owner gets the lease until that time after the grant.
        self.keep: Final = keep
        # Infinite for a wait without limit
        self.wait: Final = wait
        # For a scheduler that is late, and for clocks that run at different rates
        self.margin: Final = min(max(ttl / 50, 0.02), 0.5)
        # From a renewal until the work is told to stop, if no other renewal succeeds
        self.useful: Final = ttl - self.margin - grace
        # From one renewal to the next
        self.renewal: Final = ttl / 3
        # Without an answer to a renewal for so long, another connection takes over.
        self.silence: Final = ttl / 6
        # For so long, a statement may keep the renewer from its connection.
        self.stall: Final = min(ttl / 6, 1)
        # Limit for a connection for a lease that is held, in whole seconds
        self.connect: Final = math.ceil(min(max(ttl / 6, 2), 10))
        # Limit for the answer to a try or a hand-over
        self.answer: Final = min(ttl, 10)
        # To learn whether a try got the lease, after its answer was lost
        self.doubt: Final = min(ttl, 5)

    @classmethod
    @lru_cache(64)
    def checked(
        cls, ttl: Seconds, wait: Seconds | None, keep: Seconds | None, grace: Seconds | None
    ) -> "Times":
        """Converts the arguments of a caller. Raises ValueError. The server checks `keep`."""
        limit = seconds(ttl)
        if not 1 <= limit < math.inf:
            raise ValueError("ttl must be at least one second")
        early = min(2.0, limit / 4) if grace is None else seconds(grace)
        if not 0 <= early <= limit / 2:
            raise ValueError("grace must be between 0 and half of the ttl")
        patience = math.inf if wait is None else seconds(wait)
        if not patience >= 0:
            raise ValueError("wait must not be negative")
        patience = math.inf if patience > _LONGEST_WAIT else patience
        return cls(limit, early, None if keep is None else seconds(keep), patience)

"""What the process knows about the server's recovery period, during which no lease is granted.

Invariant: this only explains refusals. A job is delayed by the response to its own attempt.
"""

import math

from ._clock import clock


def reason(seconds: float) -> str:
    return (
        f"the server grants no leases for another {math.ceil(seconds)} s,"
        " because it is recovering from a failover or crash"
    )


class Recovery:
    """Any thread may use it. It has no lock, because a race can only repeat a warning."""

    def __init__(self) -> None:
        self._ends_at = 0.0
        self._quiet_until = 0.0

    def note(self, seconds_left: float) -> None:
        """Stores what the latest refused attempt has reported, which is zero outside a period."""
        self._ends_at = clock() + seconds_left

    def refusal(self, title: str) -> str | None:
        """Returns the message for a refused call, or None outside a period."""
        left = self._ends_at - clock()
        return f"{title} was not acquired: {reason(left)}" if left > 0 else None

    def claim_warning(self) -> bool:
        """Returns true for the one refused call of each period that has to log the reason."""
        is_due = self._quiet_until <= clock() < self._ends_at
        if is_due:
            self._quiet_until = self._ends_at
        return is_due

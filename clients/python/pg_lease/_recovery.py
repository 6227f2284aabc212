"""What the process knows about the server's recovery period, during which no lease is granted.

Invariant: an operator can shorten the period, so only the response to a call's own attempt delays
that call or makes it fail.
"""

import math
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from ._clock import clock


class RecoveryPeriod(NamedTuple):
    """The period, as a refused attempt has reported it."""

    ends_at: float  # This is a time of `clock`.

    @property
    def end(self) -> datetime:
        return datetime.now(UTC) + timedelta(seconds=self.ends_at - clock())

    @property
    def reason(self) -> str:
        seconds = math.ceil(max(self.ends_at - clock(), 1))
        return (
            f"the server grants no leases for another {seconds} s,"
            " because it is recovering from a failover or crash"
        )

    def refusal(self, title: str) -> str:
        return f"{title} was not acquired: {self.reason}"


class Recovery:
    """Any thread may use it. Without a lock, a race can only repeat a warning or an attempt."""

    def __init__(self) -> None:
        self.latest: RecoveryPeriod | None = None  # The latest response has reported this period.
        self.noted_at = 0.0  # That response arrived at this time.
        self._quiet_until = 0.0

    def note(self, period: RecoveryPeriod | None) -> None:
        self.latest, self.noted_at = period, clock()

    def current(self) -> RecoveryPeriod | None:
        """Returns the latest period, unless its end has passed."""
        period = self.latest
        return period if period and clock() < period.ends_at else None

    def claim_warning(self, period: RecoveryPeriod) -> bool:
        """Returns true for the one refused call of each period that has to log the reason."""
        is_due = self._quiet_until <= clock() < period.ends_at
        if is_due:
            self._quiet_until = period.ends_at
        return is_due

"""The thread that renews, polls and tells of losses must never oversleep."""

import itertools
import threading
from unittest import mock

from helpers import program
from pg_lease import _clock


def test_alarm_rings_although_it_is_due_just_as_the_clock_falls_asleep() -> None:
    def now() -> float:
        """Each look takes a nanosecond, so each sleep is overdue when it begins."""
        return next(ticks) / 1e9

    def ring() -> None:
        if (delay := next(delays, None)) is None:
            done.set()
        else:
            alarms.set(ring, now() + delay / 1e9)

    ticks, delays, done = itertools.count(), iter([*range(4, 9)] * 10), threading.Event()
    alarms = _clock.Clock()
    with mock.patch.object(_clock, "clock", now):
        ring()
        has_ended = done.wait(60)
        alarms.stop()
    assert has_ended


def test_clock_counts_a_suspend_although_python_lacks_its_name() -> None:
    result = program(
        "import time; expected = time.CLOCK_BOOTTIME; del time.CLOCK_BOOTTIME;"
        "from pg_lease._clock import clock; print(clock.args == (expected,), clock() > 0)"
    )
    assert result.stdout == "True True\n"

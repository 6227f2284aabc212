"""The recipe in examples/semaphore.py."""

import threading

import pytest
from semaphore import semaphore

from helpers import DSN, sql, until
from pg_lease import Leases

QUEUE_IS_HELD = "SELECT FROM leases WHERE name = 'import/queue' AND state = 'held'"


@pytest.mark.parametrize("is_pooled", [False, True], ids=["direct", "PgBouncer"])
def test_semaphore_admits_its_slots_and_then_callers_in_their_order(is_pooled, request, background):
    def call(number):
        with Leases(dsn) as own, semaphore(own, "import", 2):
            order.append(number)
            assert may_leave.wait(60)

    dsn = request.getfixturevalue("pooled") if is_pooled else DSN
    order, calls, may_leave = [], [], threading.Event()
    with Leases(dsn) as leases, semaphore(leases, "import", 2):
        with semaphore(leases, "import", 2):
            for number in range(3):
                calls.append(background(call, number))
                until(f"{QUEUE_IS_HELD} AND (SELECT count(*) FROM lease_waiters) = {number}")
            assert order == []
        may_leave.set()
        with semaphore(leases, "import", 2):  # has just left, and overtakes nobody
            assert order == [0, 1, 2]
    assert [each.result() for each in calls] == [None] * 3
    assert sql("SELECT count(*) FROM leases WHERE state = 'held'") == 0

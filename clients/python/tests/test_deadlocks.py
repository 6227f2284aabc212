"""A long wait is logged if its own caller keeps a lease, and not because of other callers."""

import asyncio

import pytest

from helpers import DSN, nothing, sql, until
from pg_lease import NotAcquired, _timeouts, aio

LONG_WAIT = 0.3
WAIT = 1.5


@pytest.fixture(autouse=True)
def busy(empty_database, monkeypatch):
    """The conformance suite tests the real time of 10 s."""
    monkeypatch.setattr(_timeouts, "DEADLOCK_WARNING_DELAY", LONG_WAIT)
    sql("SELECT lease_try('busy', 'elsewhere', '10 min')")


def warnings(caplog):
    return [message for message in caplog.messages if "list of names" in message]


@pytest.mark.parametrize("second", ["busy", "first"])
def test_wait_inside_the_transaction_that_has_fenced_a_released_lease(leases, db, caplog, second):
    with db.transaction():
        leases.run("first", lambda lease: lease.fence(db))
        assert not leases.run(second, nothing, wait=WAIT)
        until(lambda: warnings(caplog))
    (warning,) = warnings(caplog)
    assert 'possible deadlock: an open fenced transaction still holds lease "first"' in warning
    assert f's for lease "{second}"' in warning


def test_fence_of_another_thread_or_of_an_ended_transaction_is_silent(
    leases, db, caplog, background, monkeypatch
):
    # Like the real delay, this one must outlast the time that a release needs to notice the commit.
    monkeypatch.setattr(_timeouts, "DEADLOCK_WARNING_DELAY", 2 * _timeouts.MAX_FENCE_BACKOFF)
    with db.transaction():
        leases.run("first", lambda lease: lease.fence(db))
        assert not background(leases.run, "busy", nothing, wait=WAIT).result()
    with db.transaction():
        assert not leases.run("busy", nothing, wait=WAIT)
    assert not warnings(caplog)


@pytest.mark.parametrize("depth", [1, 2])
def test_wait_under_wait_for_counts_for_the_holder_but_that_of_its_other_tasks_not(caplog, depth):
    sql("SELECT lease_try('unrelated', 'elsewhere', '10 min')")

    async def main():
        async with aio.Leases(DSN) as leases, leases.acquire("outer"):

            async def wait(name, depth):
                if depth:
                    return await asyncio.wait_for(wait(name, depth - 1), 60)
                with pytest.raises(NotAcquired):
                    await leases.acquire(name, wait=WAIT)

            request = asyncio.create_task(wait("unrelated", depth))
            await wait("busy", depth)
            await request

    asyncio.run(main())
    (warning,) = warnings(caplog)
    assert 'possible deadlock: the holder of lease "outer"' in warning
    assert 's for lease "busy"' in warning

"""Batches overlap on a slow server, but only on connections that nobody else needs."""

import asyncio
import threading
from contextlib import ExitStack

import psycopg
import pytest
from psycopg_pool import ConnectionPool

from helpers import DSN, sql
from pg_lease import _timeouts as timeouts
from pg_lease import aio
from pg_lease._db.session import Session

USER = "user=overlapper"
SESSIONS = "FROM pg_stat_activity WHERE usename = 'overlapper'"


@pytest.fixture(autouse=True)
def slow_server(monkeypatch):
    """No response counts as fast and no batch as late, whatever the speed of this machine."""
    monkeypatch.setattr(timeouts, "FAST_CALL_TIME", 0)
    monkeypatch.setattr(timeouts, "FAST_CALL_WINDOW", 0)
    monkeypatch.setattr(timeouts, "SLOW_BATCH_DELAY", 60)
    sql("CREATE ROLE overlapper LOGIN")
    yield
    sql(f"SELECT count(pg_terminate_backend(pid)) {SESSIONS}")
    sql("DROP ROLE overlapper")


@pytest.fixture
def concurrency(monkeypatch):
    """Collects how many lease statements were running whenever one began."""

    def counting(session, statement, *arguments):
        if "pg_stat_" in statement or "pg_proc" in statement:
            return query(session, statement, *arguments)
        running.add(session)
        counts.add(len(running))
        try:
            return query(session, statement, *arguments)
        finally:
            running.remove(session)

    query, running, counts = Session.query, set(), set()
    monkeypatch.setattr(Session, "query", counting)
    return counts


class Connect:
    """Counts connections. The renewer and the calls need two, and `additional` opens the others."""

    def __init__(self, additional=lambda: psycopg.connect(USER)):
        self.count = 0
        self._additional = additional

    def __call__(self):
        self.count += 1
        return psycopg.connect(USER) if self.count <= 2 else self._additional()


def serve_requests(source, is_enough=lambda: True, **options):
    """Holds a lease while each of 12 tasks runs jobs until `is_enough`, and then 20 more."""

    async def repeat(leases, task):
        left = 20
        while left:
            assert await leases.run(f"job {task}", lambda _: asyncio.sleep(task / 5000))
            left -= is_enough()

    async def main():
        async with aio.Leases(source, **options) as leases, leases.acquire("held", ttl=600):
            await asyncio.gather(*(repeat(leases, task) for task in range(12)))

    asyncio.run(asyncio.wait_for(main(), 50))


@pytest.mark.parametrize("connections", [1, 2, 3])
def test_batches_overlap_within_the_option_connections(connections, concurrency):
    connect = Connect()
    serve_requests(connect, lambda: connections in concurrency, connections=connections)
    assert max(concurrency) == connections
    assert connect.count == connections + 1


@pytest.mark.parametrize("reason", ["fast server", "connection limit", "half-full server"])
def test_overlap_neither_connects_nor_uses_the_renewers_connection(
    reason, concurrency, monkeypatch
):
    connect = Connect()
    with ExitStack() as others:
        if reason == "fast server":
            monkeypatch.setattr(timeouts, "FAST_CALL_TIME", 60)
        elif reason == "connection limit":
            sql("ALTER ROLE overlapper CONNECTION LIMIT 50")
        else:
            for _ in range(int(sql("SHOW max_connections")) // 2):
                others.enter_context(psycopg.connect(DSN))
        serve_requests(connect)
    assert concurrency == {1}
    assert connect.count == 2


def test_under_a_limit_batches_leave_an_idle_connection_to_other_calls():
    async def repeat(leases, names):
        for turn in range(100):
            assert await leases.run(names, lambda _, pause=turn % 3 / 1000: asyncio.sleep(pause))

    async def main():
        async with aio.Leases(connect) as leases, leases.acquire("held", ttl=600):
            await asyncio.gather(*(repeat(leases, names) for names in [["x", "y"], *"abcdefgh"]))

    sql("ALTER ROLE overlapper CONNECTION LIMIT 50")
    connect = Connect()
    asyncio.run(main())
    assert connect.count <= 3  # The renewer, the batches and the list of names need one each.


def test_overlap_never_borrows(concurrency):
    class Subclass(ConnectionPool):
        pass

    with Subclass(USER, min_size=6) as pool:
        pool.wait()
        serve_requests(pool)
    assert concurrency == {1}


@pytest.mark.parametrize("fault", ["refused", "hangs", "other role"])
def test_a_bad_connection_for_overlap_disturbs_no_call(fault, concurrency, caplog):
    def additional():
        if fault == "hangs":
            finished.wait()
        return psycopg.connect("user=app" if fault == "other role" else "user=missing")

    connect, finished = Connect(additional), threading.Event()
    try:
        serve_requests(connect, lambda: connect.count > 2)
    finally:
        finished.set()
    assert concurrency == {1}
    assert connect.count == 3
    assert not caplog.messages

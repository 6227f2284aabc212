"""Batches overlap on a slow server, but only on connections that nobody else needs."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial

import psycopg
import pytest
from psycopg_pool import ConnectionPool

from helpers import DSN, sql
from pg_lease import _timeouts as timeouts
from pg_lease import aio
from pg_lease._db.drivers import Row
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

    query, running, counts = Session.fetch, set(), set()
    monkeypatch.setattr(Session, "fetch", counting)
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


@pytest.mark.parametrize("reason", ["fast server", "connection limit", "quarter-full server"])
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
            for _ in range(int(sql("SHOW max_connections")) // 4 - 2):  # The library has two more.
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


Send = Callable[[], Row]


def intercept(monkeypatch: pytest.MonkeyPatch, handler: Callable[[Send], Row]) -> None:
    """Lets the handler send the next statement for the lease "report"."""

    def intercepting(session: Session, *arguments: object) -> Row:
        send = partial(query, session, *arguments)
        return handlers.pop()(send) if handlers and "'report'" in str(arguments) else send()

    query, handlers = Session.fetch, [handler]
    monkeypatch.setattr(Session, "fetch", intercepting)


async def nothing(_: aio.Lease) -> None:
    await asyncio.sleep(0)


async def with_overlap(
    concurrency: set[int], body: Callable[[aio.Leases, aio.Lease], Awaitable[bool]]
) -> bool:
    """Calls the body with the lease "report", once the library has connections for overlap."""

    async def repeat(task: int) -> None:
        while 3 not in concurrency:
            await leases.run(f"job {task}", lambda _: asyncio.sleep(task / 5000))

    async with aio.Leases(USER, connections=3) as leases:
        report = await leases.acquire("report", ttl=600)
        await asyncio.wait_for(asyncio.gather(*map(repeat, range(12))), 50)
        return await body(leases, report)


@pytest.mark.parametrize("is_late", [False, True])
def test_an_attempt_waits_for_the_release_of_its_name_unless_that_is_late(
    is_late: bool, concurrency: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    def delay_release(send: Send) -> Row:
        is_releasing.set()
        has_attempted.wait(50 if is_late else 0.5)
        return send()

    async def body(leases: aio.Leases, report: aio.Lease) -> bool:
        if is_late:
            monkeypatch.setattr(timeouts, "SLOW_BATCH_DELAY", 0)
        intercept(monkeypatch, delay_release)
        release = asyncio.create_task(report.release())
        await asyncio.to_thread(is_releasing.wait, 50)
        has_run = await leases.run("report", nothing)
        has_attempted.set()
        await release
        return has_run

    is_releasing, has_attempted = threading.Event(), threading.Event()
    assert asyncio.run(with_overlap(concurrency, body)) is not is_late


def test_an_attempt_that_was_sent_just_before_the_release_of_its_name_is_repeated(
    concurrency: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def body(leases: aio.Leases, report: aio.Lease) -> bool:
        def release_before_response(send: Send) -> Row:
            refusal = send()
            asyncio.run_coroutine_threadsafe(report.release(), loop).result()
            return refusal

        loop = asyncio.get_running_loop()
        intercept(monkeypatch, release_before_response)
        return await leases.run("report", nothing)

    assert asyncio.run(with_overlap(concurrency, body))


def test_the_check_for_spare_slots_makes_no_other_call_connect(monkeypatch):
    def delay(send):
        may_respond.wait(50)
        return send()

    def delay_batch(send):
        is_sending.set()
        return delay(send)

    async def main():
        async with aio.Leases(connect) as leases, leases.acquire("held", ttl=600):
            running = asyncio.create_task(leases.run("report", nothing))
            await asyncio.to_thread(is_sending.wait, 50)
            queued = asyncio.create_task(leases.run("queued", nothing))
            for _ in range(10):
                assert await leases.run(["x", "y"], nothing)
            may_respond.set()
            assert await running and await queued

    sql("ALTER ROLE overlapper CONNECTION LIMIT 50")
    connect, is_sending, may_respond = Connect(), threading.Event(), threading.Event()
    check = Session.has_spare_slots
    monkeypatch.setattr(Session, "has_spare_slots", lambda *args: delay(partial(check, *args)))
    intercept(monkeypatch, delay_batch)
    asyncio.run(main())
    assert connect.count == 3  # The renewer, the batches and the list of names need one each.

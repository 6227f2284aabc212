"""What is specific to Python in `schedule`. The conformance scenarios cover its rules."""

import asyncio
import math
import sys
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from datetime import timedelta
from functools import partial
from typing import Any

import psycopg
import pytest
from greenlet import GreenletExit

from helpers import nothing, program, sql, state, until
from pg_lease import Error, Lease, Leases, aio
from pg_lease.testing import free_all

type Background = Callable[..., Future[None]]

YEARLY: dict[str, Any] = {"once_per": "1 year", "zone": "UTC", "attempts": 3}
SUCCESS = "SELECT FROM lease_runs WHERE succeeded"


def outcomes() -> list[str]:
    return list(sql("SELECT array_agg(state ORDER BY attempt) FROM lease_runs") or [])


@pytest.mark.parametrize(
    ("options", "kind", "message"),
    [
        ({"name": ["a", "b"]}, TypeError, "must be a str, not list"),
        ({"work": asyncio.sleep}, TypeError, "need pg_lease.aio"),
        ({"work": partial(asyncio.sleep)}, TypeError, "need pg_lease.aio"),
        ({"attempts": None}, TypeError, "needs the options once_per and attempts"),
        ({"once_per": None}, TypeError, "needs the options once_per and attempts"),
        ({"wait": 1}, TypeError, "wait"),
        ({"stop": threading.Event()}, TypeError, "not callable"),
        ({"start": "1,5h"}, ValueError, "ambiguous"),
        ({"ttl": 0}, ValueError, "at least one second"),
        ({"within": timedelta(0)}, psycopg.DataError, "within must be positive"),
        ({"retry_after": math.inf}, OverflowError, "infinity"),
        ({"retry_after": "5M"}, ValueError, 'retry_after="5M" is ambiguous'),
        ({"name": "a\0b"}, psycopg.DataError, "zero byte"),
    ],
)
def test_wrong_arguments_raise(
    leases: Leases, options: dict[str, Any], kind: type[Exception], message: str
) -> None:
    with pytest.raises(kind, match=message):
        leases.schedule(**{"name": "k", "work": nothing} | YEARLY | options)
    assert not outcomes()


def test_retry_after_and_within_accept_intervals(leases: Leases) -> None:
    options = YEARLY | {"retry_after": "10 ms", "within": "1 year"}
    leases.schedule("k", lambda _: 1 / 0, stop=lambda: len(outcomes()) == 3, **options)
    assert outcomes() == ["failed"] * 3


def test_closed_object_refuses_a_schedule(leases: Leases) -> None:
    leases.close()
    with pytest.raises(Error, match="closed"):
        leases.schedule("k", nothing, **YEARLY)


def test_stop_lets_the_job_finish(leases: Leases) -> None:
    def work(lease: Lease) -> None:
        stopping.set()
        until("SELECT FROM leases WHERE renewed_at > acquired_at")
        lease.check()

    stopping = threading.Event()
    leases.schedule("k", work, ttl=3, stop=stopping.is_set, **YEARLY)
    assert (outcomes(), state("k")) == (["succeeded"], "free, released")


def test_error_of_stop_ends_the_schedule(leases: Leases) -> None:
    def stop() -> None:
        if outcomes():
            raise KeyError

    pytest.raises(KeyError, leases.schedule, "k", nothing, stop=stop, **YEARLY)


def test_exit_of_a_job_is_logged_and_ends_the_schedule(
    leases: Leases, caplog: pytest.LogCaptureFixture
) -> None:
    pytest.raises(SystemExit, leases.schedule, "k", lambda _: sys.exit("enough"), **YEARLY)
    assert outcomes() == ["failed"]
    (record,) = caplog.records
    assert record.levelname == "ERROR" and record.exc_info
    assert record.message.endswith('of lease "k" has failed: enough')


@pytest.mark.parametrize("kind", [asyncio.CancelledError, GeneratorExit, BaseException])
def test_base_exception_of_a_job_is_a_failed_attempt(
    leases: Leases, caplog: pytest.LogCaptureFixture, kind: type[BaseException]
) -> None:
    def work(_: Lease) -> None:
        raise kind

    leases.schedule("k", work, retry_after=0, stop=lambda: len(outcomes()) == 2, **YEARLY)
    assert outcomes() == ["failed", "failed"]
    assert caplog.text.count(f"has failed: {kind.__name__}") == 2


@pytest.mark.parametrize("kind", [KeyboardInterrupt, GreenletExit])
def test_interrupt_of_a_job_ends_the_schedule(leases: Leases, kind: type[BaseException]) -> None:
    def work(_: Lease) -> None:
        raise kind

    pytest.raises(kind, leases.schedule, "k", work, **YEARLY)
    assert outcomes() == ["failed"]


def test_job_that_returns_after_close_has_failed(leases: Leases, background: Background) -> None:
    schedule = background(leases.schedule, "k", lambda lease: until(lambda: lease.lost), **YEARLY)
    until(leases._components().in_use)
    leases.close()
    assert (outcomes(), state("k")) == (["failed"], "free, released")
    assert schedule.result() is None


def test_close_in_a_signal_handler_does_not_wait_for_its_own_job() -> None:
    program(f"""
        import signal, pg_lease
        def work(lease):
            signal.raise_signal(signal.SIGTERM)
            lease.check()
        pg_lease._timeouts.CLOSE_TIMEOUT = 600
        leases = pg_lease.Leases()
        signal.signal(signal.SIGTERM, lambda *_: leases.close())
        leases.schedule("k", work, **{YEARLY})
        """)
    assert (outcomes(), state("k")) == (["failed"], "free, released")


def test_exit_records_the_job_of_a_daemon_thread() -> None:
    program(f"""
        import threading, pg_lease
        def work(lease):
            started.set()
            lease.sleep(600)
        started, schedule = threading.Event(), pg_lease.Leases().schedule
        threading.Thread(target=schedule, args=("k", work), kwargs={YEARLY}, daemon=True).start()
        started.wait()
        """)
    assert (outcomes(), state("k")) == (["failed"], "free, released")


def test_schedule_outlives_free_all(leases: Leases, background: Background) -> None:
    schedule = background(leases.schedule, "k", nothing, **YEARLY)
    for _ in range(2):
        until(lambda: state("k") == "free, released" and outcomes() == ["succeeded"])
        free_all(leases)
    leases.close()
    assert schedule.result() is None


@pytest.mark.parametrize("reaction", ["propagate", "raise", "return", "finish"])
def test_cancellation_ends_the_schedule_whatever_the_job_does(reaction: str) -> None:
    async def work(lease: aio.Lease) -> None:
        try:
            tasks[0].cancel("shutdown")
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            if reaction == "propagate":
                raise
            if reaction == "raise":
                raise KeyError from None
            if reaction == "finish":
                async with await psycopg.AsyncConnection.connect() as db, db.transaction():
                    await lease.finish(db)

    async def main() -> None:
        async with aio.Leases() as leases:
            tasks.append(asyncio.create_task(leases.schedule("k", work, retry_after=0, **YEARLY)))
            with pytest.raises(asyncio.CancelledError) as raised:
                await tasks[0]
            assert reaction != "propagate" or raised.value.args == ("shutdown",)

    tasks: list[asyncio.Task[None]] = []
    asyncio.run(main())
    assert outcomes() == ["succeeded" if reaction == "finish" else "failed"]


def test_job_that_awaits_a_cancelled_task_is_retried(caplog: pytest.LogCaptureFixture) -> None:
    async def work(lease: aio.Lease) -> None:
        task = asyncio.create_task(asyncio.sleep(0))
        if lease.run_attempt == 1:
            task.cancel()
        await task

    async def main() -> None:
        async with aio.Leases() as leases:
            schedule = asyncio.create_task(leases.schedule("k", work, retry_after=0, **YEARLY))
            await asyncio.to_thread(until, SUCCESS)
        await schedule

    asyncio.run(main())
    assert outcomes() == ["failed", "succeeded"]
    assert "has failed: the job has awaited something that was cancelled" in caplog.text


def test_job_that_returns_a_coroutine_ends_a_threaded_schedule(leases: Leases) -> None:
    with pytest.raises(TypeError, match="returned a coroutine"):
        leases.schedule("k", lambda _: asyncio.sleep(0), retry_after=0, **YEARLY)
    assert outcomes() == ["failed"]


async def generator(_: aio.Lease) -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize(("work", "expected"), [(nothing, ["failed"]), (generator, [])])
def test_job_that_is_not_async_ends_the_schedule(work: Any, expected: list[str]) -> None:
    async def main() -> None:
        async with aio.Leases() as leases:
            await leases.schedule("k", work, retry_after=0, **YEARLY)

    with pytest.raises(TypeError, match="must be an async function"):
        asyncio.run(main())
    assert outcomes() == expected

"""A callback returns work that has not finished, or has not even started."""

import asyncio
import threading
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from typing import Any

import pytest

from helpers import sql, state, until
from pg_lease import Leases, Lost, aio
from pg_lease.testing import lose


def outcomes():
    return sql("SELECT array_agg(state ORDER BY attempt) FROM lease_runs")


def fail():
    raise RuntimeError("one item failed")


def test_futures_finish_under_the_lease_even_after_a_failure(leases):
    def outlast_renewal():
        until(lambda: sql("SELECT renewed_at > acquired_at OR state <> 'held' FROM leases"))
        seen.append(sql("SELECT state FROM leases"))

    seen = []
    with ThreadPoolExecutor(1) as pool, pytest.raises(RuntimeError, match="one item"):
        leases.run("k", lambda _: [pool.submit(fail), pool.submit(outlast_renewal)], 3, once="key")
    assert (seen, outcomes(), state("k")) == (["held"], ["failed"], "free, released")


def test_decorated_function_returns_its_finished_future(leases):
    with ThreadPoolExecutor(1) as pool:
        future = leases.exclusive("k")(lambda: pool.submit(sql, "SELECT state FROM leases"))()
        assert future.done() and future.result() == "held"


def test_tasks_finish_under_the_lease_even_after_a_failure():
    async def look():
        seen.append(await asyncio.to_thread(sql, "SELECT state FROM leases"))

    async def work(_):
        return [asyncio.get_running_loop().run_in_executor(None, fail), asyncio.create_task(look())]

    seen = []
    with pytest.raises(RuntimeError, match="one item"):
        asyncio.run(aio.Leases().run("k", work, once="key"))
    assert (seen, outcomes()) == (["held"], ["failed"])


@pytest.mark.parametrize("is_awaited", [False, True])
def test_task_that_the_job_has_cancelled_cleans_up_under_the_lease(is_awaited):
    async def tick():
        try:
            await asyncio.Event().wait()
        finally:
            seen.append(await asyncio.to_thread(sql, "SELECT state FROM leases"))

    async def work(_):
        task = asyncio.create_task(tick())
        await asyncio.sleep(0)
        task.cancel()
        if is_awaited:
            await asyncio.wait([task])
        return task

    seen = []
    assert asyncio.run(aio.Leases().run("k", work, once="key"))
    assert (seen, outcomes()) == (["held"], ["succeeded"])


@pytest.mark.parametrize("kind", ["threads", "asyncio", "run_in_executor", "gather", "task"])
def test_futures_that_an_executor_has_cancelled_fail_the_job(leases: Leases, kind: str) -> None:
    def submit_and_shut_down(_: object) -> list[Future[bool]]:
        pool, gate = ThreadPoolExecutor(1), threading.Event()
        futures = [pool.submit(gate.wait) for _ in range(10)]
        pool.shutdown(wait=False, cancel_futures=True)
        gate.set()
        return futures

    async def work(lease: aio.Lease) -> object:
        futures = submit_and_shut_down(lease)
        if kind == "asyncio":
            return futures
        parts: list[asyncio.Future[Any]] = [asyncio.wrap_future(each) for each in futures]
        if kind == "gather":
            parts = [asyncio.gather(*parts)]
        elif kind == "task":
            parts = [asyncio.create_task(asyncio.wait_for(each, None)) for each in parts]
        await asyncio.wait(parts)
        return parts

    if kind == "threads":
        pytest.raises(CancelledError, leases.run, "k", submit_and_shut_down, once="key")
    else:
        pytest.raises(asyncio.CancelledError, asyncio.run, aio.Leases().run("k", work, once="key"))
    assert outcomes() == ["failed"]


def test_future_that_is_cancelled_after_the_return_fails_the_job(leases):
    class Cancelling(Future):
        def exception(self):  # The library is now waiting.
            self.cancel()

    async def work(_):
        task = asyncio.create_task(asyncio.Event().wait())
        asyncio.get_running_loop().call_soon(task.cancel)
        return task

    pytest.raises(CancelledError, leases.run, "k", lambda _: Cancelling(), once="threads")
    pytest.raises(asyncio.CancelledError, asyncio.run, aio.Leases().run("k", work, once="asyncio"))
    assert outcomes() == ["failed", "failed"]


def test_task_that_fails_while_it_is_cancelled_fails_the_job():
    async def tick():
        try:
            await asyncio.Event().wait()
        finally:
            fail()

    async def work(_):
        task = asyncio.create_task(tick())
        await asyncio.sleep(0)
        task.cancel()
        return task

    pytest.raises(RuntimeError, asyncio.run, aio.Leases().run("k", work, once="key"))
    assert outcomes() == ["failed"]


def test_loss_cancels_a_returned_task():
    async def main():
        async def work(_):
            tasks.append(asyncio.create_task(asyncio.Event().wait()))
            asyncio.get_running_loop().call_soon(lose, leases, "k")
            return tasks

        tasks = []
        async with aio.Leases() as leases:
            with pytest.raises(Lost):
                await leases.run("k", work)
        assert tasks[0].cancelled()

    asyncio.run(main())


def test_work_that_never_starts_is_no_success(leases):
    async def forgets_gather(_):
        return [asyncio.sleep(0) for _ in "ab"]

    options = {"once": "key", "attempts": 2}
    with pytest.raises(TypeError, match="returned a coroutine"):
        asyncio.run(aio.Leases().run("k", forgets_gather, **options))
    with pytest.raises(TypeError, match="consume it inside the callback"):
        leases.run("k", lambda _: map(print, "ab"), **options)
    assert outcomes() == ["failed", "failed"]
    assert list(leases.exclusive("k")(lambda: map(str.upper, "ab"))()) == ["A", "B"]

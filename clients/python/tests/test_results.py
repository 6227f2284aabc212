"""A callback returns work that has not finished, or has not even started."""

import asyncio
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor

import pytest

from helpers import sql, state, until
from pg_lease import Lost, aio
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


def test_futures_that_the_job_has_cancelled_are_no_failure(leases):
    async def work(_):
        group = asyncio.gather(asyncio.Event().wait())
        group.cancel()
        await asyncio.wait([group])
        return [group, future]

    future = Future()
    future.cancel()
    assert leases.run("k", lambda _: [future], once="threads")
    assert asyncio.run(aio.Leases().run("k", work, once="asyncio"))
    assert outcomes() == ["succeeded", "succeeded"]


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

"""Mistakes of a program, and hostile conditions of its process."""

import asyncio
import functools
import inspect
import pickle
import subprocess
import sys
from contextlib import AsyncExitStack, closing
from datetime import timedelta

import asyncpg
import psycopg
import psycopg2
import pytest

from helpers import DSN, ENVIRONMENT, nothing, program, sql, state, until
from pg_lease import Error, Lease, Leases, Lost, aio
from pg_lease.testing import free_all, lose


def test_dropped_lease_shows_a_message_by_default():
    result = program("import pg_lease; bool(pg_lease.Leases().try_acquire('k'))")
    assert 'releasing lease "k", because its object was garbage collected' in result.stderr
    assert state("k") == "free, released"


@pytest.mark.parametrize("name", [b"job", bytearray(b"job"), [b"job"], ["a", None], [("a",)], 7])
def test_name_that_is_no_text_is_refused(leases, name):
    with pytest.raises(TypeError, match="must be a str"):
        leases.run(name, pytest.fail)


def test_name_with_nul_is_refused_instead_of_cut(leases):
    with pytest.raises(psycopg.DataError):
        leases.run("a\0b", pytest.fail)


def test_empty_list_of_names_is_logged(leases, caplog):
    assert leases.run([], nothing)
    assert "without a lease" in caplog.text


def test_work_that_would_run_after_the_release_is_refused(leases):
    async def coroutine(lease):
        pass

    def generator(lease):
        yield

    for work in (coroutine, generator, functools.partial(coroutine), lambda x: coroutine(x), 30):
        with pytest.raises(TypeError):
            leases.run("k", work)
    pytest.raises(TypeError, leases.exclusive("k"), coroutine)
    pytest.raises(TypeError, aio.Leases().exclusive("k"), nothing)
    with leases.acquire("k") as lease:
        pytest.raises(TypeError, lease.on_lost, coroutine)


def enter(lease):
    with lease:
        pass


def test_lease_refuses_a_second_thread_and_a_later_block(leases, background):
    lock = leases.acquire("k")
    with lock:
        with pytest.raises(
            Error,
            match=r'already in a "with" block of another thread or task: '
            r'.* keep only the outer "with"',
        ):
            background(enter, lock).result()
        assert state("k") == "held"
        enter(lock)
    with pytest.raises(Error, match="already released"):
        enter(lock)


@pytest.mark.parametrize("kind", ["threads", "awaited", "not awaited"])
def test_lease_refuses_a_second_task_and_a_later_block(kind, leases):
    async def use(lock):
        async with AsyncExitStack() as stack:
            if kind == "threads":
                stack.enter_context(lock)
            else:
                await stack.enter_async_context(lock)
            await asyncio.sleep(0)
            return state("k")

    async def main():
        async with aio.Leases() as of_loop:
            lock = (leases if kind == "threads" else of_loop).acquire("k")
            lock = await lock if kind == "awaited" else lock
            first, second = await asyncio.gather(use(lock), use(lock), return_exceptions=True)
            assert first == "held" and type(second) is Error
            with pytest.raises(Error, match=r"call acquire\(\) for each"):
                await use(lock)

    asyncio.run(main())


def test_work_of_run_may_have_a_block_in_any_thread_or_task(leases, background):
    async def block(lease):
        async with lease:
            pass

    assert leases.run("k", enter)
    assert leases.run("k", lambda lease: background(enter, lease).result())
    assert asyncio.run(aio.Leases().run("k", lambda lease: asyncio.create_task(block(lease))))


def test_longest_timedelta_waits_without_limit(leases, background):
    with leases.acquire("k"):
        waiter = background(leases.run, "k", nothing, wait=timedelta.max)
        until("SELECT FROM lease_waiters")
    assert waiter.result()


def test_wait_for_own_lease_is_logged_also_through_another_object(caplog):
    with Leases(DSN).acquire("k"):
        assert not Leases(DSN).run("k", pytest.fail, wait=0.01)
    assert 'the holder of lease "k" is waiting for its own lease' in caplog.text


@pytest.mark.parametrize("step, end", [("time", "held"), ("lease", "free, released")])
def test_exit_tells_a_daemon_thread_and_releases_only_after_its_work(step, end):
    result = program(f"""
        import threading, time, pg_lease
        def work(lease):
            lease.on_lost(lambda: print("told", flush=True))
            working.set()
            {step}.sleep(600)
        working = threading.Event()
        threading.Thread(target=pg_lease.Leases().run, args=("k", work, 600), daemon=True).start()
        working.wait()
    """)
    assert result.stdout == "told\n"
    assert state("k") == end


def test_leader_loop_in_a_daemon_thread_takes_no_lease_during_a_slow_exit():
    program("""
        import atexit, threading
        atexit.register(lambda: leader.join())
        import recipes
        leads = threading.Event()
        leader = threading.Thread(target=recipes.be_leader, args=(leads.set, bool), daemon=True)
        leader.start()
        leads.wait()
    """)
    assert (state("leader"), sql("SELECT grants FROM leases")) == ("free, released", 1)


def test_task_keeps_its_lease_without_a_free_file_descriptor():
    program("""
        import asyncio, resource
        from pg_lease import aio
        async def main():
            async with aio.Leases().acquire("k", ttl=3):
                resource.setrlimit(resource.RLIMIT_NOFILE, (3, 100))
                await asyncio.sleep(3.1)
            resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))  # glibc opens a file at exit
        asyncio.run(main())
    """)
    assert state("k") == "free, released"


def test_child_of_fork_takes_leases_and_leaves_those_of_its_parent():
    program("""
        import os, sys, pg_lease
        leases = pg_lease.Leases()
        with leases.acquire("parent") as lease:
            if not os.fork():
                assert lease.lost and leases.run("child", print)
                leases.close()
                sys.exit()
            assert os.wait()[1] == 0
    """)
    assert state("parent") == state("child") == "free, released"


@pytest.mark.parametrize("hidden", ["psycopg", "psycopg2"])
def test_greenlets_take_turns_and_psycopg2_is_named_as_blocking(hidden):
    result = program(f"""
        from gevent import monkey; monkey.patch_all()
        import sys; sys.modules["{hidden}"] = None
        import gevent, pg_lease
        leases = pg_lease.Leases()
        with leases.acquire("k"):
            waiter = gevent.spawn(leases.run, "k", lambda lease: print("ran"), wait=None)
            assert not gevent.spawn(pg_lease.Leases().run, "k", print, wait=1).get()
        waiter.get()
    """)
    assert result.stdout == "ran\n"
    assert ("psycogreen" in result.stderr) == (hidden == "psycopg")


@pytest.mark.parametrize("hidden", ["psycopg", "psycopg2"])
def test_eventlet_waits_and_renews(hidden):
    result = program(f"""
        import sys; sys.modules["{hidden}"] = None
        import eventlet; eventlet.monkey_patch(psycopg={hidden == "psycopg"}, all=True)
        import pg_lease
        leases = pg_lease.Leases()
        with leases.acquire("k", ttl=6) as lease:
            waiter = eventlet.spawn(leases.run, "k", lambda lease: print("ran"), wait=None)
            lease.sleep(6)
        waiter.wait()
    """)
    assert result.stdout == "ran\n"


def test_work_does_not_begin_with_a_lease_that_is_lost():
    async def main():
        async with aio.Leases() as leases:
            with Leases(DSN).acquire("k"):
                run = asyncio.create_task(leases.run("k", pytest.fail, wait=None))
                await asyncio.to_thread(until, "SELECT FROM lease_waiters")
            until(leases._components().in_use)  # blocks the event loop after the grant
            lose(leases, "k")
            await run

    pytest.raises(Lost, asyncio.run, main())
    assert state("k") == "free, released"


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_error_of_a_fence_in_sql_is_both_lost_and_the_drivers_error(leases, driver):
    with closing(driver.connect(DSN)) as db, pytest.raises(Lost) as caught:
        with leases.acquire("k") as lease:
            sql("SELECT lease_break('k')")
            db.cursor().execute("SELECT lease_fence('k', %s)", [lease.token])
    assert isinstance(caught.value, driver.DatabaseError)
    assert "broken" in caught.value.diag.message_detail
    assert isinstance(pickle.loads(pickle.dumps(caught.value)), driver.DatabaseError)


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_cancel_by_on_lost_is_both_lost_and_the_drivers_error(leases, driver, background):
    def lose_during_statement():
        until("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        lose(leases, "k")

    with closing(driver.connect(DSN)) as db, pytest.raises(Lost) as caught:
        with leases.acquire("k") as lease:
            lease.on_lost(db.cancel)
            background(lose_during_statement)
            db.cursor().execute("SELECT pg_sleep(60)")
    assert isinstance(caught.value, driver.errors.QueryCanceled)


def test_loss_in_a_task_group_is_lost():
    async def main():
        db = await asyncpg.connect()
        with pytest.raises(Lost) as caught:
            async with aio.Leases().acquire("k") as lease, asyncio.TaskGroup() as group:
                sql("SELECT lease_break('k')")
                group.create_task(db.execute("SELECT lease_fence('k', $1)", lease.token))
        assert caught.value.exceptions[0].sqlstate == "LEASE"
        await db.close()

    asyncio.run(main())


def test_cancel_just_after_that_of_a_loss_passes_through_and_releases():
    async def main():
        async with aio.Leases(DSN) as leases, leases.acquire("k", ttl=600) as lease:
            lose(leases, "k")
            try:
                await asyncio.sleep(600)
            finally:
                kept.append(lease)
                asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)

    kept = []  # from the garbage collector, which would release it
    pytest.raises(asyncio.CancelledError, asyncio.run, main())
    assert state("k") == "free, released"


def test_errors_that_no_loss_has_caused_are_not_lost(leases, db):
    with pytest.raises(psycopg.Error) as other_fence, leases.acquire("k"):
        db.execute("SELECT lease_fence('other', 1)")
    with pytest.raises(psycopg.Error) as own_mistake, leases.acquire("k"):
        lose(leases, "k")
        db.execute("SELECT 1/0")
    assert not isinstance(other_fence.value, Lost) and not isinstance(own_mistake.value, Lost)


def test_lost_of_a_fence_has_the_servers_detail(leases, db):
    with pytest.raises(Lost, match="broken"), leases.acquire("k") as lease, db.transaction():
        sql("SELECT lease_break('k')")
        lease.fence(db)


def test_decorator_passes_arguments_and_result_and_skips_a_held_lease(leases):
    @leases.exclusive(lambda order: f"order-{order}")
    def name_of(order):
        return Lease.current().name

    with leases.acquire("order-1"):
        assert (name_of(1), name_of(order=2)) == (None, "order-2")
    assert list(inspect.signature(name_of).parameters) == ["order"]
    pytest.raises(Error, Lease.current)


def test_async_acquire_is_still_a_coroutine_and_excludes_a_decorated_function():
    leases = aio.Leases()

    @leases.exclusive(iter(["a", "b"]))
    async def names():
        return list(aio.Lease.current().tokens)

    async def main():
        lease = await asyncio.create_task(leases.acquire("a"))
        assert await names() is None
        await lease.release()
        assert await names() == ["a", "b"]

    assert inspect.iscoroutinefunction(leases.acquire)
    asyncio.run(main())


def test_free_all_frees_what_its_role_has_left_and_nothing_else(db):
    with Leases("user=app") as leases:
        sql("SELECT lease_try('foreign', 'other', '1 h')")
        assert leases.run("cooling", nothing, keep=600, once="key")
        left = leases.acquire("held")
        free_all(leases)
        assert leases.run("cooling", nothing, once="key") and leases.run("held", nothing)
        assert state("foreign") == "held"
        pytest.raises(Lost, left.release)
        pytest.raises(Error, lose, leases, "held")


def test_nested_blocks_log_a_warning(leases, caplog):
    async def nest():
        async with aio.Leases(DSN) as other, other.acquire("task") as lease, lease:
            pass

    asyncio.run(nest())
    with leases, leases.acquire("thread") as lease, lease:
        pass
    assert caplog.messages == [
        f'lease "{name}" is in two nested "with" blocks, and the end of the inner one releases it:'
        ' keep only the outer "with"'
        for name in ("task", "thread")
    ]


def test_the_block_of_a_callback_does_not_count_as_nested(leases, caplog):
    def callback(lease):
        with lease:
            pass

    with leases:
        assert leases.run("job", callback)
    assert not caplog.messages


@pytest.mark.parametrize("zero", [0, "0", timedelta(0)])
def test_a_keep_of_zero_means_no_keep(leases, zero):
    for names in ("a", ["a", "b"]):
        assert leases.run(names, nothing, ttl="30", keep=zero)
        assert state("a") == "free, released"


def test_a_negative_keep_is_refused_before_the_job(leases):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        leases.run("job", pytest.fail, keep=-1)


@pytest.mark.parametrize("names", ["a", ["a", "b"]])
@pytest.mark.parametrize("option", ["ttl", "keep"])
def test_more_than_ten_years_are_refused_before_the_job(leases, names, option):
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="ten years|10 years"):
        leases.run(names, pytest.fail, **{option: 30e9})
    assert state("a") is None


def test_the_tests_refuse_a_server_outside_the_harness():
    outside = {key: value for key, value in ENVIRONMENT.items() if key != "LEASE_SOCKET_DIR"}
    command = [sys.executable, "-m", "unittest", "test_pg_lease.Calls.test_note"]
    result = subprocess.run(command, env=outside, capture_output=True, text=True)
    assert result.returncode
    assert "test/harness/beside-server" in result.stderr

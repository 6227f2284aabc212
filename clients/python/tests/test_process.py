"""Signals, fork() and the interpreter's lock."""

import asyncio
import gc
import itertools
import logging
import random
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from unittest import mock

import pytest

from helpers import DSN, ENVIRONMENT, OURS, TESTED, nothing, program, sql, state, until
from pg_lease import Leases, Lost, aio
from pg_lease.testing import lose

POOLS = {
    "psycopg_pool": "psycopg_pool.ConnectionPool(min_size=1, max_size=4, open=True)",
    "psycopg2.pool": "psycopg2.pool.ThreadedConnectionPool(1, 4, '')",
    "sqlalchemy": "sqlalchemy.create_engine('postgresql+psycopg2://')",
}


@pytest.mark.parametrize("module", POOLS)
def test_children_of_fork_share_no_connection_of_a_pool(module):
    program(f"""
        import os, pg_lease, {module}
        leases = pg_lease.Leases({POOLS[module]})
        assert leases.run("import", lambda lease: None)
        def check(lease):
            answer = db.execute("SELECT lease_token(%s, %s)", [name, lease.owner]).fetchone()
            assert answer == (lease.token,)
        for child in range(3):
            if not os.fork():
                import psycopg
                db, name = psycopg.connect(autocommit=True), f"child {{child}}"
                os._exit(not all(leases.run(name, check) for _ in range(50)))
        assert [os.wait()[1] for _ in range(3)] == [0, 0, 0]
        assert leases.run("parent", lambda lease: None)
    """)


def test_child_of_fork_borrows_only_from_a_pool_that_was_closed():
    result = program("""
        import os, pg_lease, psycopg_pool
        class Pool(psycopg_pool.ConnectionPool): pass
        used, closed = Pool(min_size=2, open=True), Pool(min_size=2, open=False)
        refused, fine = pg_lease.Leases(used), pg_lease.Leases(closed)
        assert refused.run("k", id)
        if not os.fork():
            closed.open()
            assert fine.run("k", id)
            try:
                refused.run("k", id)
            except pg_lease.Error as error:
                print(error, flush=True)
            os._exit(0)
        os.wait()
    """)
    assert "from before fork()" in result.stdout


def test_child_of_fork_renews_no_lease_of_its_dead_parent_under_gevent() -> None:
    result = program("""
        from gevent import monkey; monkey.patch_all()
        import os, pg_lease
        leases = pg_lease.Leases()
        inherited = leases.acquire("k", ttl=1)
        if os.fork():
            os._exit(0)
        print(leases.run("k", id, wait=20))
    """)
    assert result.stdout == "True\n", result.stderr


def test_copies_of_a_process_from_one_snapshot_have_different_owners(leases, monkeypatch):
    monkeypatch.setattr(random.Random, "getrandbits", lambda *_: 7)
    with leases.acquire("k"):
        assert not leases.run("k", pytest.fail)


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # a connection may be left to the collector
@pytest.mark.parametrize("kind, is_run", [(ValueError, False), (KeyboardInterrupt, True)])
def test_signal_handler_that_raises_anywhere_in_run_leaves_no_lease(kind, is_run, db, monkeypatch):
    """Python runs a handler when a function begins, and after a function of C."""

    def interrupt(frame, event, function):
        # No handler runs between a lock's __enter__ and its block.
        if event == "c_return" and function.__name__ == "__enter__":
            return
        if event in ("call", "c_return") and next(points) == point:
            raised.append(f"{frame.f_code.co_qualname}:{frame.f_lineno}")
            raise kind("signal")

    def is_free():
        return not db.execute("SELECT FROM leases WHERE state = 'held'").rowcount

    monkeypatch.setattr(sys, "unraisablehook", lambda _: errors.append("in a finalizer"))
    with Leases(DSN, connections=1) as leases:
        for point in itertools.count():
            assert leases.run("k", nothing, ttl=600, wait=60)
            points, raised, errors = itertools.count(), [], []
            options = {"wait": 60, "once": f"{point}"} if is_run else {}
            try:
                sys.setprofile(interrupt)
                leases.run("k", nothing, ttl=600, **options)
            except kind as caught:
                errors.append(caught)  # keeps the garbage collector from the lease
            finally:
                sys.setprofile(None)
            if not raised:
                break
            assert errors, raised
            until(lambda: is_free() and not leases._components()._tenures)
    gc.collect()
    assert point > 100


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # the collector releases these leases
def test_two_signal_handlers_that_raise_record_no_success_before_the_callback(monkeypatch):
    """The first raises at each point between the grant and the callback, the second right after."""

    def first(frame, event, function):
        if frame.f_code.co_qualname == "BaseLease.__init__":
            has_lease.append(True)
        if has_lease and event in ("call", "c_return") and next(points) == point:
            sys.settrace(second)
            raise KeyboardInterrupt

    def second(frame, event, argument):
        raise SystemExit

    def callback(lease):
        sys.setprofile(None)
        returned.append(lease.name)

    monkeypatch.setattr(sys, "unraisablehook", id)
    returned = []
    with Leases(DSN) as leases:
        for point in itertools.count():
            points, has_lease = itertools.count(), []
            with suppress(KeyboardInterrupt, SystemExit):
                sys.setprofile(first)
                leases.run(f"k{point}", callback, once="key")
            sys.settrace(None)
            gc.collect()
            if returned:
                break
    assert sql("SELECT array_agg(name) FROM lease_runs WHERE succeeded") == returned
    assert sql("SELECT count(*) FROM lease_runs WHERE detail = 'the job was interrupted'")


@pytest.mark.parametrize("is_leader", [True, False])
def test_leader_loop_ends_after_sigterm(is_leader):
    text = """
import recipes, signal
signals = []
signal.signal(signal.SIGTERM, lambda *_: signals.append(True))
recipes.be_leader(lambda: None, lambda: signals)
"""
    if not is_leader:
        sql("SELECT lease_try('leader', 'other', '1 h')")
    with subprocess.Popen([sys.executable, "-c", text], env=ENVIRONMENT) as process:
        try:
            until(f"SELECT FROM {'leases' if is_leader else 'lease_waiters'}")
            process.send_signal(signal.SIGTERM)
            assert process.wait(60) == 0
        finally:
            process.kill()
    assert state("leader") == ("free, released" if is_leader else "held")
    assert not sql("SELECT count(*) FROM lease_waiters")


def test_5000_tasks_are_cancelled_in_time_while_another_thread_computes():
    """Time is the subject here, and the limit is the expiry, 1.6 s after the loss.

    A system call for each task could take 25 s in all, because regaining the GIL takes 5 ms.
    Releases and garbage collection need as long as the machine's speed dictates, so neither runs
    before all tasks have stopped.
    """
    result = program("""
        import asyncio, gc, threading, time, psycopg
        from unittest import mock
        from pg_lease import Lost, aio

        def compute():
            while not is_over:
                sum(range(100))

        async def hold(name):
            try:
                async with leases.acquire(name, ttl=6) as lease:
                    lease.on_lost(int)
                    held.append(name)
                    try:
                        await asyncio.sleep(600)
                    finally:
                        stopped[name] = time.time()
                        if len(stopped) == len(held):
                            all_stopped.set()
                        await all_stopped.wait()
            except Lost:
                pass

        async def main():
            loop = asyncio.get_running_loop()
            loop.call_soon_threadsafe = wake = mock.Mock(wraps=loop.call_soon_threadsafe)
            tasks = [asyncio.create_task(hold(str(name))) for name in range(5000)]
            while len(held) < len(tasks):
                await asyncio.sleep(0.01)
            db.execute("LOCK TABLE dist_lock")
            wake.reset_mock()
            threading.Thread(target=compute).start()
            await all_stopped.wait()
            print(wake.call_count)
            await asyncio.gather(*tasks)

        leases, db, held, stopped, is_over = aio.Leases(), psycopg.connect(), [], {}, False
        all_stopped = asyncio.Event()
        gc.disable()
        try:
            asyncio.run(main())
        finally:
            is_over = True
        expiries = db.execute("SELECT name, extract(epoch FROM expiry)::float8 FROM dist_lock")
        print(min(expiry - stopped[name] for name, expiry in expiries))
        db.execute("DELETE FROM dist_lock")
        db.commit()
    """)
    wake_ups, margin = map(float, result.stdout.split())
    assert wake_ups < 5000 / 2, "tasks that are cancelled together must share a wake-up of the loop"
    assert margin > 0, f"a task was still running {-margin:.2f} s after its lease had expired"
    assert result.stderr.count("\n") <= 5, result.stderr


def test_tasks_that_lose_their_leases_together_stop_before_the_first_release():
    async def hold(lease, tenures):
        with pytest.raises(Lost):
            async with lease:
                try:
                    await asyncio.sleep(600)
                finally:
                    states = [tenure.state for tenure in tenures]
        assert states == ["lost", "lost"], "a release has delayed the cancellation of this task"

    async def main():
        async with aio.Leases(DSN) as leases:
            held = [await leases.acquire(name) for name in "ab"]
            tenures = [lease._tenure for lease in held]
            tasks = [asyncio.create_task(hold(lease, tenures)) for lease in held]
            await asyncio.sleep(0)  # lets the tasks enter their blocks
            for tenure in tenures:
                tenure.lose("an outage")
            await asyncio.gather(*tasks)

    asyncio.run(main())


@pytest.mark.parametrize("names", [("inner", "outer"), ("outer", "inner")])
def test_outer_block_stops_if_nested_leases_are_both_lost(names: tuple[str, str]) -> None:
    async def main() -> None:
        async with aio.Leases(DSN) as leases, leases.acquire("outer"):
            with suppress(Lost):
                async with await leases.try_acquire("inner"):
                    for name in names:
                        lose(leases, name)
                    await asyncio.sleep(60)
            await asyncio.sleep(60)
            pytest.fail("the outer block was not cancelled")

    with pytest.raises(Lost, match="outer"):
        asyncio.run(main())


def test_library_needs_no_unix_sockets():
    program("import socket, pg_lease; del socket.AF_UNIX; assert pg_lease.Leases().run('k', id)")


def test_import_without_a_driver_says_what_to_install():
    result = program("""
        import sys
        sys.modules["psycopg"] = sys.modules["psycopg2"] = None
        try:
            import pg_lease
        except ImportError as error:
            print(error)
    """)
    assert "needs psycopg or psycopg2: pip install" in result.stdout


def test_task_is_cancelled_while_a_log_handler_blocks(db):
    def block(record):
        blocks.set()
        goes_on.wait(60)
        has_ended.set()

    async def main():
        async with aio.Leases(TESTED) as leases, leases.acquire("k", ttl=3):
            db.execute("BEGIN; LOCK TABLE dist_lock")
            calls = [asyncio.create_task(leases.acquire(name)) for name in "abcdefgh"]
            try:
                while True:  # the failed tries and renewals have messages
                    sql(f"SELECT count(pg_terminate_backend(pid)) {OURS}")
                    await asyncio.sleep(0.2)
            finally:
                seen.append(blocks.wait(60) and not has_ended.is_set())
                goes_on.set()
                for call in calls:
                    call.cancel()
                db.execute("COMMIT")
                await asyncio.wait(calls)

    handler, seen = logging.Handler(), []
    blocks, goes_on, has_ended = threading.Event(), threading.Event(), threading.Event()
    handler.emit = block
    with mock.patch.object(logging.getLogger("pg_lease"), "handlers", [handler]):
        pytest.raises(Lost, asyncio.run, main())
    assert seen == [True]

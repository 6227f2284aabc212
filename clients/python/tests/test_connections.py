"""Connections and threads: how many there are, where they come from, and their end."""

import asyncio
import os
import random
import socket
import threading
from contextlib import ExitStack, closing
from types import SimpleNamespace

import asyncpg
import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg.rows import dict_row
from psycopg2.extras import RealDictCursor
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sqlalchemy.ext.asyncio import create_async_engine

from helpers import DSN, OURS, TESTED, database, nothing, sql, state, until
from pg_lease import Error, Leases, Lost, aio

RENEWED = "SELECT FROM leases WHERE renewed_at > acquired_at"


@pytest.fixture(params=["psycopg_pool", "psycopg2.pool", "+psycopg", "+psycopg2"])
def pool(request):
    """A pool of four connections. In the end, each has to be back and unchanged."""
    with ExitStack() as stack:
        if request.param == "psycopg_pool":
            pool = ConnectionPool(TESTED, open=True, kwargs={"row_factory": dict_row})
            stack.callback(pool.close)
            borrow, give_back = pool.getconn, pool.putconn
        elif request.param == "psycopg2.pool":
            pool = psycopg2.pool.ThreadedConnectionPool(4, 4, TESTED, cursor_factory=RealDictCursor)
            stack.callback(pool.closeall)
            borrow, give_back = pool.getconn, pool.putconn
        else:
            url = f"postgresql{request.param}:///?application_name=tested"
            pool = sqlalchemy.create_engine(url, pool_size=4, max_overflow=0)
            stack.callback(pool.dispose)
            borrow, give_back = pool.raw_connection, lambda db: db.close()
        yield pool
        for db in [borrow() for _ in range(4)]:
            stack.callback(give_back, db)
            assert not db.autocommit


def test_pool_gets_each_connection_back_after_errors_and_waits(pool):
    sql("SELECT lease_try('busy', 'other', '1 h')")
    with Leases(pool) as leases:
        for _ in range(5):
            with pytest.raises((psycopg.DataError, psycopg2.DataError)):
                leases.run("x" * 256, pytest.fail)
            assert not leases.run("busy", pytest.fail, wait=0.02)
        sql(f"SELECT count(pg_terminate_backend(pid, 60000)) {OURS}")
        assert leases.run(["a", 'b"\\ %s'], nothing, keep=60)
    assert state('b"\\ %s') == "cooling, released"


@pytest.mark.parametrize("waits, served", [(None, 1), (4, 2)])
def test_more_waits_than_the_pool_has_connections_block_no_release(pool, waits, served, background):
    with Leases(pool, waits=waits) as leases, leases.acquire("other"):
        with leases.acquire(list("abcdefgh"), ttl=600):
            waiters = [background(leases.run, name, nothing, wait=None) for name in "abcdefgh"]
            until(f"SELECT FROM lease_waiters HAVING count(*) >= {served}")
        assert all(waiter.result(20) for waiter in waiters)


def test_more_calls_than_the_pool_has_connections_take_turns(pool, background):
    with Leases(pool, connections=8) as leases, leases.acquire("other"):
        calls = [background(leases.run, f"k{i}", nothing) for i in range(100)]
        assert all(call.result() for call in calls)


def test_lease_is_renewed_while_the_application_exhausts_its_pool():
    with ConnectionPool(DSN, min_size=2) as pool, Leases(pool) as leases:
        with leases.acquire("k", ttl=3), pool.connection():
            assert pool.get_stats()["pool_available"] == 0
            until(RENEWED)


def test_lease_from_an_async_pool_is_renewed_while_the_loop_is_blocked():
    async def main():
        async with AsyncConnectionPool(DSN, min_size=1, open=False) as pool:
            async with aio.Leases(pool) as leases, leases.acquire("k", ttl=3):
                until(RENEWED)
            async with pool.connection():
                assert state("k") == "free, released"
            pytest.raises(TypeError, Leases, pool)

    asyncio.run(main())


def test_function_that_connects_may_change_its_password():
    with Leases(lambda: psycopg.connect(user="secret", password=password)) as leases:
        password = "wrong"
        with pytest.raises(psycopg.OperationalError, match="password"):
            leases.acquire("k")
        password = "right"
        assert leases.run("k", nothing)


def test_wait_over_a_connection_of_the_application_has_short_keepalives(db, background):
    with Leases(lambda: db) as leases, socket.socket(fileno=os.dup(db.fileno())) as copy:
        with Leases(DSN).acquire("k"):
            waiter = background(leases.run, "k", nothing, wait=None)
            until("SELECT FROM lease_waiters")
            assert copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) < 7200
        assert waiter.result()


def test_unusable_source_or_limit_is_refused_at_once(db):
    engine = create_async_engine("postgresql+asyncpg://")
    simple = psycopg2.pool.SimpleConnectionPool(0, 1, DSN)
    for source in (db, engine, simple, psycopg.AsyncConnection.connect):
        pytest.raises(TypeError, Leases, source)
    pytest.raises(TypeError, Leases(object).acquire, "k")
    pytest.raises(ValueError, Leases, connections=0)
    pytest.raises(ValueError, Leases, waits=-1)


def test_leader_needs_one_connection_for_wait_renewals_and_release(background):
    def connect():
        connections.append(psycopg.connect())
        return connections[-1]

    connections = []
    with Leases(connect) as leases:
        with Leases(DSN).acquire("k"):
            leader = background(leases.acquire, "k", 6)
            until("SELECT FROM lease_waiters")
        with leader.result():
            until(RENEWED)
    assert len(connections) == 1


@pytest.mark.parametrize("end", ["close", "drop"])
def test_no_thread_and_no_connection_outlasts_the_object_and_its_last_lease(end):
    before = set(threading.enumerate())
    leases = Leases(TESTED)
    lease = leases.acquire("k")
    if end == "close":
        leases.close()
        assert lease.lost and state("k") == "held"
        pytest.raises(Error, leases.acquire, "other")
        pytest.raises(Lost, lease.release)
    else:
        del leases
        lease.release()
        del lease
    until(lambda: set(threading.enumerate()) <= before and not sql(f"SELECT count(*) {OURS}"))
    assert state("k") == "free, released"


@pytest.mark.parametrize("waits", [None, 1, 0])
def test_tasks_that_are_cancelled_at_random_never_overlap_and_leave_no_grant(waits):
    async def call(leases):
        names = rng.sample("abcd", rng.choice([1, 1, 2]))
        async with asyncio.timeout(rng.choice([None, rng.random() / 10])):
            async with leases.acquire(names, ttl=600):
                assert inside.isdisjoint(names)
                inside.update(names)
                try:
                    await asyncio.sleep(0.001)
                finally:
                    inside.difference_update(names)

    async def main():
        async with aio.Leases(waits=waits) as one, aio.Leases(waits=waits) as two:
            return await asyncio.gather(*map(call, [one, two] * 25), return_exceptions=True)

    rng, inside = random.Random(1), set()
    assert {type(result) for result in asyncio.run(main())} <= {type(None), TimeoutError}
    assert sql("SELECT count(*) FROM leases WHERE state = 'held'") == 0


@pytest.mark.parametrize("version, driver", [("1.0", psycopg), ("1.1", psycopg2)])
def test_old_server_renews_beside_a_locked_row_and_releases_after_a_fence(version, driver):
    with (
        database(f"CREATE EXTENSION lease VERSION '{version}'") as db,
        Leases(lambda: driver.connect("dbname=other")) as leases,
    ):
        with pytest.raises(Error, match="version 1.2"):
            leases.run("k", pytest.fail, once="key")
        with db.transaction(), leases.acquire("locked", 6) as lease, leases.acquire("k", 6):
            lease.fence(db)
            db.execute("SELECT FROM dist_lock WHERE name = 'locked' FOR UPDATE")
            until(lambda: db.execute(f"{RENEWED} AND name = 'k'").rowcount)
        assert leases.run("locked", nothing, wait=None)
        assert db.execute("SELECT sum(takeovers) FROM leases").fetchone() == (0,)


def test_hand_over_without_an_answer_ends_as_a_loss(leases, db):
    with closing(psycopg2.connect(DSN)) as other, pytest.raises(Lost, match="no answer in time"):
        other.autocommit = True
        with leases.acquire("k", ttl=3) as lease, db.transaction():
            lease.fence(db)
            lease.hand_over(other, "next")


@pytest.mark.parametrize("connect", [asyncpg.connect, psycopg.AsyncConnection.connect])
def test_async_hand_over_without_an_answer_raises_lost_instead_of_a_cancel(connect, db):
    async def work(lease):
        other = await (connect() if connect is asyncpg.connect else connect(autocommit=True))
        with db.transaction():
            db.execute("SELECT lease_fence('k', %s)", [lease.token])
            with pytest.raises(Lost, match="no answer in time") as caught:
                await lease.hand_over(other, "next")
        await other.close()
        seen.append(caught.value)

    seen = []
    pytest.raises(Lost, asyncio.run, aio.Leases().run("k", work, ttl=3))
    assert seen


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_hand_over_needs_only_the_members_of_connection(leases, driver):
    with closing(driver.connect(DSN)) as db, leases.acquire("k") as lease:
        db.autocommit = True
        wrapper = SimpleNamespace(autocommit=True, info=db.info, cursor=db.cursor)
        assert lease.hand_over(wrapper, "next")


@pytest.mark.parametrize(("names", "function"), [("a", "lease_try"), (["a", "b"], "lease_try_all")])
def test_a_wait_needs_no_right_to_try(names, function, leases, background):
    sql(f"REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC")
    try:
        with Leases(f"{DSN} user=app") as limited:
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                limited.run(names, nothing)
            assert limited.run(names, nothing, wait=60)
            with leases.acquire("a"):
                waiter = background(limited.run, names, nothing, wait=60)
                until("SELECT FROM lease_waiters WHERE name = 'a'")
            assert waiter.result()
    finally:
        sql(f"GRANT EXECUTE ON FUNCTION {function} TO PUBLIC")

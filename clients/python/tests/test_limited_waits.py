"""Names wait on the server as far as it, or a CONNECTION LIMIT, has room."""

from contextlib import ExitStack, contextmanager

import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool

from helpers import DSN, nothing, sql, until
from pg_lease import Leases

NAMES = ["a", "b", "c", "d"]
SESSIONS = "FROM pg_stat_activity WHERE usename = 'waiter'"


@contextmanager
def limited_pool(kind, size, limit):
    """Gives the pool, and a function that borrows so many connections at once."""

    def use(count):
        with ExitStack() as loans:
            for _ in range(count):
                loans.callback(give_back, borrow())

    sql(f"CREATE ROLE waiter LOGIN CONNECTION LIMIT {limit}")
    if kind == "engine":
        url = "postgresql+psycopg://waiter@"
        pool = sqlalchemy.create_engine(url, pool_size=size, max_overflow=0)
        borrow, give_back, close = pool.raw_connection, lambda db: db.close(), pool.dispose
    elif kind == "psycopg":
        pool = ConnectionPool("user=waiter", min_size=size, open=True)
        pool.wait()
        borrow, give_back, close = pool.getconn, pool.putconn, pool.close
    else:
        pool = psycopg2.pool.ThreadedConnectionPool(1, size, "user=waiter")
        borrow, give_back, close = pool.getconn, pool.putconn, pool.closeall
    try:
        yield pool, use
    finally:
        close()
        sql(f"SELECT count(pg_terminate_backend(pid)) {SESSIONS}")
        sql("DROP ROLE waiter")


def await_queues(blocking, polling=0):
    counts = f"count(pid) = {blocking} AND count(*) = {blocking + polling}"
    until(f"SELECT FROM lease_waiters WHERE kind = 'acquire' HAVING {counts}")


@pytest.mark.parametrize("kind", ["engine", "psycopg", "psycopg2"])
def test_waits_beyond_a_small_pool_log_in_and_accept_a_hand_over(kind, leases, db, background):
    held = [leases.acquire(name) for name in NAMES]
    with limited_pool(kind, 2, 50) as (pool, use), Leases(pool, waits=4) as successor:
        runs = [background(successor.run, name, nothing, wait=None) for name in NAMES]
        await_queues(4)
        use(2)
        assert [lease.hand_over(db) for lease in held] == [True] * 4
        assert all(run.result() for run in runs)


@pytest.mark.parametrize("kind", ["engine", "psycopg"])
@pytest.mark.parametrize("size, limit, queues", [(2, 2, 0), (3, 3, 1), (2, 3, 1), (3, 5, 3)])
def test_waits_leave_the_pool_its_part_of_the_limit(kind, size, limit, queues, leases, background):
    held = [leases.acquire(name) for name in NAMES]
    with limited_pool(kind, size, limit) as (pool, use), Leases(pool, waits=4) as successor:
        runs = [background(successor.run, name, nothing, wait=None) for name in NAMES]
        await_queues(queues, polling=len(NAMES) - queues)
        use(1)
        assert sql(f"SELECT count(*) {SESSIONS}") <= limit
        for lease in held:
            lease.release()
        assert all(run.result() for run in runs)


def test_polled_names_block_when_a_full_server_has_emptied(leases, background):
    names = list("abcdefg")
    with Leases(DSN) as waiter:
        with leases.acquire(names):
            with ExitStack() as crowd:
                for _ in range(int(sql("SHOW max_connections")) // 2):
                    crowd.enter_context(psycopg.connect(DSN))
                runs = [background(waiter.run, name, nothing, wait=None) for name in names]
                await_queues(4, polling=3)
            await_queues(len(names))
        assert all(run.result() for run in runs)

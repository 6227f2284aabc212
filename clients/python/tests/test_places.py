"""Waiters that poll with a place. The conformance scenarios have more."""

import asyncio

import psycopg2.pool
import pytest
import sqlalchemy
from psycopg_pool import AsyncConnectionPool, ConnectionPool

from helpers import database, nothing, program, sql, until
from pg_lease import Leases, aio

WAITERS = "SELECT count(*) FROM lease_waiters"
# This replaces lease_poll, and fails if two polls share a statement. A sequence counts that.
FAILING_POLL = """
    CREATE EXTENSION lease;
    CREATE SEQUENCE shared;
    ALTER FUNCTION lease_poll RENAME TO real_poll;
    CREATE FUNCTION lease_poll(text, text, interval, INOUT token bigint = NULL, OUT "position" int)
    LANGUAGE plpgsql AS $$ BEGIN
        IF current_setting('test.previous', true) <> '' THEN
            RAISE 'failure %', nextval('shared') USING ERRCODE = '42501';
        END IF;
        PERFORM set_config('test.previous', $1, true);
        SELECT p.token, p.position INTO token, "position" FROM real_poll($1, $2, $3) AS p;
    END $$"""


class Subclass(ConnectionPool):
    """The library borrows from it."""


@pytest.fixture(params=["psycopg2", "borrowed", "psycopg2 pool", "engine"])
def source(request, pooled):
    if request.param == "psycopg2":
        yield lambda: psycopg2.connect(pooled)
    elif request.param == "borrowed":
        with Subclass(pooled, min_size=4, open=True) as pool:
            yield pool
    elif request.param == "psycopg2 pool":
        pool = psycopg2.pool.ThreadedConnectionPool(1, 4, pooled)
        yield pool
        pool.closeall()
    else:
        engine = sqlalchemy.create_engine(f"postgresql+psycopg:///?{pooled}")
        yield engine
        engine.dispose()


def test_each_source_polls_behind_pgbouncer(source, leases, background, caplog):
    wanted = ["a", 'b"\\ %s', ["c", "d"]]
    with Leases(source) as waiter:
        with leases.acquire(["a", 'b"\\ %s', "d"]):
            assert not any(waiter.run(names, pytest.fail, wait=0.05) for names in wanted)
            assert sql(WAITERS) == 0
            runs = [background(waiter.run, names, nothing, wait=60) for names in wanted]
            until("SELECT FROM lease_waiters HAVING count(*) = 3 AND count(pid) = 0")
        assert all(run.result() for run in runs)
    assert not caplog.messages


def test_cancelled_task_gives_up_its_place_during_a_hand_over(pooled, leases, db, caplog):
    async def main():
        async with (
            AsyncConnectionPool(pooled, open=False) as pool,
            aio.Leases(pool, on_event=events.append) as waiter,
        ):
            task = asyncio.create_task(waiter.run("k", pytest.fail, wait=None, keep=600))
            await asyncio.to_thread(until, "SELECT FROM lease_waiters WHERE pid IS NULL")
            with db.transaction():
                assert db.execute("SELECT lease_hand_over('k', 'other')").fetchone() == (True,)
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task

    events = []
    sql("SELECT lease_try('k', 'other', '1 h')")
    asyncio.run(main())
    assert sql(WAITERS) == 0 and leases.run("k", nothing)
    assert not events and not caplog.messages


def test_polls_are_sent_alone_after_their_shared_statement_has_failed(background, caplog):
    with database(FAILING_POLL) as db, Leases("dbname=other", waits=0) as waiter:
        db.execute("SELECT lease_try_all('{a,b,c}', 'other', '1 h')")
        runs = [background(waiter.run, name, nothing, wait=60) for name in "abc"]
        until(lambda: db.execute("SELECT last_value > 1 FROM shared").fetchone()[0])
        db.execute("SELECT lease_release_all('other')")
        assert all(run.result() for run in runs)
    assert not caplog.messages


def test_greenlet_that_psycopg2_would_block_keeps_a_place(leases, background):
    with leases.acquire("k"):
        waiter = background(
            program,
            """
            from gevent import monkey; monkey.patch_all()
            import psycopg2, pg_lease
            print(pg_lease.Leases(lambda: psycopg2.connect("")).run("k", id, wait=60))
            """,
        )
        until("SELECT FROM lease_waiters WHERE pid IS NULL")
    assert waiter.result().stdout == "True\n"

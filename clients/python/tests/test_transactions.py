"""A release waits for the transaction that has passed the fence, not for its connection."""

import asyncio
import os
import time
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import asyncpg
import psycopg
import psycopg2.extras
import pytest
import sqlalchemy
from psycopg.rows import dict_row, scalar_row
from sqlalchemy.ext.asyncio import create_async_engine

from helpers import DSN, fences, nothing, sql, state, until
from pg_lease import Event, Lease, Leases, _timeouts, aio

RUN = {"once": "key", "attempts": 2, "ttl": 600}
TIME_AT_FENCE = 0.19  # for which a release awaits the fence of another session


def engine_connection(driver):
    engine = sqlalchemy.create_engine(f"postgresql+{driver}://", poolclass=sqlalchemy.NullPool)
    return engine.connect()


def async_engine_connection(driver):
    return create_async_engine(f"postgresql+{driver}://", poolclass=sqlalchemy.NullPool).connect()


CONNECT = {
    "psycopg": lambda: psycopg.connect(DSN),
    "psycopg with dict_row": lambda: psycopg.connect(DSN, row_factory=dict_row),
    "psycopg with scalar_row": lambda: psycopg.connect(DSN, row_factory=scalar_row),
    "psycopg2": lambda: psycopg2.connect(DSN),
    "psycopg2 with dicts": lambda: psycopg2.connect(
        DSN, cursor_factory=psycopg2.extras.RealDictCursor
    ),
    "sqlalchemy with psycopg": lambda: engine_connection("psycopg"),
    "sqlalchemy with psycopg2": lambda: engine_connection("psycopg2"),
}
CONNECT_ASYNC = {
    "psycopg": lambda: psycopg.AsyncConnection.connect(DSN),
    "asyncpg": asyncpg.connect,
    "sqlalchemy with psycopg": lambda: async_engine_connection("psycopg"),
    "sqlalchemy with asyncpg": lambda: async_engine_connection("asyncpg"),
}


@pytest.fixture(params=CONNECT)
def pooled(request):
    """A connection in a transaction. The next user of a pool would begin another one on it."""
    with closing(CONNECT[request.param]()) as db:
        execute(db, "SELECT 1")
        yield db


def execute(db, statement):
    if hasattr(db, "exec_driver_sql"):
        db.exec_driver_sql(statement)
    else:
        db.cursor().execute(statement)


def in_async_transaction(driver, test):
    """Runs `test(leases, db, execute)`."""

    async def main():
        db = await CONNECT_ASYNC[driver]()
        execute = getattr(db, "exec_driver_sql", db.execute)
        try:
            await execute("BEGIN" if driver == "asyncpg" else "SELECT 1")
            async with aio.Leases() as leases:
                await test(leases, db, execute)
        finally:
            await db.close()

    asyncio.run(main())


@contextmanager
def no_server_errors():
    log = Path(os.environ["LEASE_LOG"])
    before = log.stat().st_size
    yield
    assert b"ERROR:" not in log.read_bytes()[before:]


def outcome():
    return sql("SELECT state FROM lease_runs WHERE attempt = 1"), state("k")


def fence_elsewhere(db):
    db.execute("BEGIN")
    db.execute("SELECT lease_fence(name, token) FROM leases")


@pytest.mark.parametrize("undo", ["ROLLBACK AND CHAIN", "ROLLBACK TO work"])
def test_failed_run_can_be_repeated_at_once_after_the_rollback_of_finish(leases, pooled, undo):
    def work(lease):
        execute(pooled, "SAVEPOINT work")
        lease.finish(pooled)
        execute(pooled, undo)
        raise KeyError

    with no_server_errors():
        pytest.raises(KeyError, leases.run, "k", work, **RUN)
        assert outcome() == ("failed", "free, released")
        assert leases.run("k", nothing, **RUN)


@pytest.mark.parametrize("driver", CONNECT_ASYNC)
def test_failed_async_run_is_released_after_the_rollback_of_finish(driver):
    async def test(leases, db, execute):
        async def work(lease):
            await lease.finish(db)
            await execute("ROLLBACK AND CHAIN")
            raise KeyError

        with no_server_errors(), pytest.raises(KeyError):
            await leases.run("k", work, **RUN)
        assert outcome() == ("failed", "free, released")

    in_async_transaction(driver, test)


def test_run_is_released_at_once_after_an_error_has_aborted_its_transaction(leases, db):
    def work(lease):
        lease.finish(db)
        db.execute("SELECT 1 / 0")

    db.execute("BEGIN")
    pytest.raises(psycopg.DataError, leases.run, "k", work, **RUN)
    assert outcome() == ("failed", "free, released")


def test_failure_is_recorded_quietly_after_the_open_transaction_of_finish(leases, pooled, caplog):
    def work(lease):
        lease.finish(pooled)
        raise KeyError

    with no_server_errors():
        pytest.raises(KeyError, leases.run, "k", work, **RUN)
        assert outcome() == ("running", "held")
        execute(pooled, "ROLLBACK AND CHAIN")
        until(lambda: outcome() == ("failed", "free, released"))
    assert not caplog.messages


def test_commit_ends_the_pause_of_a_release(leases, pooled, monkeypatch):
    monkeypatch.setattr(_timeouts, "FENCE_BACKOFF", 100)
    monkeypatch.setattr(_timeouts, "MAX_FENCE_BACKOFF", 100)
    leases.run("k", lambda lease: lease.fence(pooled), ttl=600)
    assert state("k") == "held"
    execute(pooled, "COMMIT")
    until(lambda: state("k") == "free, released")


@pytest.mark.parametrize("names", ["k", ["k", "other"]])
def test_later_transaction_of_the_connection_does_not_shorten_a_release(leases, pooled, db, names):
    with leases.acquire(names) as lease:
        lease.fence(pooled)
        execute(pooled, "COMMIT AND CHAIN")
        fence_elsewhere(db)
        began = time.monotonic()
    assert time.monotonic() - began > TIME_AT_FENCE
    db.execute("COMMIT")


@pytest.mark.parametrize("driver", CONNECT_ASYNC)
def test_async_fence_covers_each_name_and_ends_with_its_transaction(driver, db):
    async def test(leases, pooled, execute):
        async with leases.acquire(["a", "b", "c"]) as lease:
            await lease.fence(pooled)
            assert fences() == 3
            await execute("COMMIT AND CHAIN")
            fence_elsewhere(db)
            began = time.monotonic()
        assert time.monotonic() - began > TIME_AT_FENCE
        db.execute("COMMIT")

    in_async_transaction(driver, test)


def test_leases_are_renewed_until_their_fenced_transaction_ends(
    db: psycopg.Connection[Any], caplog: pytest.LogCaptureFixture
) -> None:
    def fence_in_sql(lease: Lease) -> None:
        db.execute("SELECT lease_fence(%s, %s)", [lease.name, lease.token])

    def finish_and_fail(lease: Lease) -> None:
        lease.finish(db)
        raise KeyError

    events: list[Event] = []
    with Leases(DSN, on_event=events.append) as leases:
        with db.transaction():
            with leases.acquire(["a", "b"], ttl=3, keep=600) as lease:
                lease.fence(db)
            leases.run("sql", fence_in_sql, ttl=3)
            leases.run("run", lambda lease: lease.fence(db), ttl=3, once="key")
            pytest.raises(KeyError, leases.run, "record", finish_and_fail, ttl=3, once="key")
            until(
                "SELECT FROM leases WHERE state = 'held' AND renewed_at > acquired_at + '3.5 s'"
                " HAVING count(*) = 5"
            )
        until("SELECT FROM leases WHERE last_end = 'released' HAVING count(*) = 5")
    assert state("a") == "cooling, released"
    last_events = {event.name: event.kind for event in events}
    assert set(last_events.values()) == {"release"} and not caplog.messages

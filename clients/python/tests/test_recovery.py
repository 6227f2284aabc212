"""Calls during the recovery period of a promoted standby. The conformance scenarios have more."""

import asyncio
import logging
import re
from contextlib import closing, contextmanager

import psycopg2
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool

from helpers import until
from pg_lease import Error, Leases, NotAcquired, aio
from pg_lease import _timeouts as timeouts
from servers import Standby

REASON = r"the server grants no leases for another \d+ s, because it is recovering from a failover"
HAS_ENDED = "SELECT lease_recovery_end() IS NULL"


class Subclass(ConnectionPool):
    """The library borrows from it."""


@contextmanager
def promoted(failover_grace):
    with closing(Standby(failover_grace=failover_grace)) as server:
        server.promote()
        yield server


@pytest.fixture(scope="module")
def recovering():
    with promoted(3600) as server:
        yield server


def test_one_of_several_machines_runs_a_decorated_job_after_the_period(background, caplog):
    def job():
        return server.sql(HAS_ENDED)

    async def async_job():
        return job()

    with (
        promoted(5) as server,
        Leases(server.dsn) as first,
        Leases(lambda: psycopg2.connect(server.dsn)) as second,
    ):
        third = aio.Leases(server.dsn)
        calls = [background(each.exclusive("k")(job)) for each in (first, second)]
        calls.append(background(asyncio.run, third.exclusive("k")(async_job)()))
        assert sorted(repr(call.result()) for call in calls) == ["None", "None", "True"]
        asyncio.run(third.close())
    assert len(caplog.messages) == 3
    assert all(re.match(f'lease "k" is delayed: {REASON}', each) for each in caplog.messages)


def test_winner_that_is_stopped_before_its_job_uses_no_attempt(background, monkeypatch):
    monkeypatch.setattr(timeouts, "RECOVERY_HOLD", 600)
    with promoted(4) as server:
        with Leases(server.dsn) as leases:
            call = background(leases.run, "k", pytest.fail, ttl=1801, keep=600, once="key")
            until(lambda: server.sql("SELECT count(*) FROM leases WHERE state = 'held'"))
        pytest.raises(Error, call.result).match("closed")
        assert server.sql("SELECT state FROM leases") == "free"
        assert server.sql("SELECT count(*) FROM lease_runs") == 0


def test_delayed_job_leaves_the_pool_its_connection(recovering, background, caplog):
    with Subclass(recovering.dsn, min_size=1, open=True) as pool, Leases(pool) as leases:
        call = background(leases.run, "k", pytest.fail)
        until(lambda: "is delayed" in caplog.text)
        with pool.connection():
            assert not call.done()
    pytest.raises(Error, call.result).match("closed")


@pytest.mark.parametrize("names", ["a", ["a", "b"]])
@pytest.mark.parametrize("wait", [0, 0.2])
def test_error_names_the_period(recovering, names, wait, caplog):
    with Leases(recovering.dsn) as leases:
        refusal = pytest.raises(NotAcquired, leases.acquire, names, wait=wait)
    refusal.match(f'^leases? "a".* was not acquired: {REASON}')
    assert not caplog.messages


def test_error_names_the_period_behind_another_waiter_of_the_process(recovering, background):
    with Leases(recovering.dsn) as leases:
        background(leases.acquire, "k")
        until(lambda: recovering.sql("SELECT count(*) FROM lease_waiters"))
        pytest.raises(NotAcquired, leases.acquire, "k", wait=0.05).match(REASON)


def test_calls_without_an_error_warn_once(recovering, caplog):
    async def main():
        async with aio.Leases(recovering.dsn) as leases:
            assert not any(await asyncio.gather(*map(leases.try_acquire, "abcdefgh")))
            assert not await leases.run("k", pytest.fail, wait=0.05)

    asyncio.run(main())
    (warning,) = caplog.messages
    assert re.match(f'lease "." was not acquired: {REASON}', warning)


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_framework_logs_only_the_notices_of_the_application(recovering, driver, caplog):
    caplog.set_level(logging.INFO, "sqlalchemy.dialects.postgresql")
    engine = sqlalchemy.create_engine(f"postgresql+{driver}:///?host={recovering.host}")
    engine.connect().close()
    with Leases(engine) as leases:
        assert not leases.try_acquire("k")
    with Leases(engine) as leases:
        leases._source.can_connect = False  # as under a tight connection limit
        assert not leases.try_acquire("k")
    with engine.connect() as db:
        db.exec_driver_sql("DO $$ BEGIN RAISE NOTICE 'of the application'; END $$")
    engine.dispose()
    notices = [each.message for each in caplog.records if each.name != "pg_lease"]
    assert ["of the application" in each for each in notices] == [True]

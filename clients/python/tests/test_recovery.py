"""Calls during the recovery period of a promoted standby. The conformance scenarios have more."""

import asyncio
import logging
import pickle
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import timedelta

import fastapi_app
import psycopg
import psycopg2
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool

from helpers import nothing, program, until
from pg_lease import Error, Leases, NotAcquired, aio
from pg_lease import _timeouts as timeouts
from servers import Standby

REASON = r"the server grants no leases for another \d+ s, because it is recovering from a failover"
HAS_ENDED = "SELECT lease_recovery_end() IS NULL"
YEARLY = {"once_per": "1 year", "zone": "UTC"}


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
        calls = [background(each.exclusive("k", **YEARLY)(job)) for each in (first, second)]
        calls.append(background(asyncio.run, third.exclusive("k", **YEARLY)(async_job)()))
        assert sorted(repr(call.result()) for call in calls) == ["None", "None", "True"]
        asyncio.run(third.close())
    assert len(caplog.messages) == 3
    assert all(re.match(f'lease "k" is delayed: {REASON}', each) for each in caplog.messages)


def test_delay_shortens_keep(monkeypatch):
    monkeypatch.setattr(timeouts, "MIN_DELAYED_KEEP", 2)
    with promoted(4) as server, Leases(server.dsn) as leases, ThreadPoolExecutor() as threads:
        keeps = {"long": 600, "short": 2.1, "shorter": 1}
        calls = [threads.submit(leases.run, k, nothing, keep=keeps[k], **YEARLY) for k in keeps]
        assert all(call.result() for call in calls)
        query = "SELECT extract(epoch FROM expiry - acquired_at) FROM leases WHERE name = '{}'"
        long, short, shorter = (server.sql(query.format(name)) for name in keeps)
    assert 540 < long < 599.9 and 2 <= short < 2.1 and shorter >= 1


def test_delayed_job_raises_the_error_of_an_outage_that_lasts(background, caplog, monkeypatch):
    monkeypatch.setattr(timeouts, "DELAY_RETRY_WINDOW", 0.5)
    with promoted(4) as server:
        leases = Leases(server.dsn)
        call = background(leases.run, "k", pytest.fail, **YEARLY)
        until(lambda: "is delayed" in caplog.text)
    with leases:
        pytest.raises(psycopg.OperationalError, call.result).match("No such file")


def test_delayed_job_leaves_the_pool_its_connection(recovering, background, caplog):
    with Subclass(recovering.dsn, min_size=1, open=True) as pool, Leases(pool) as leases:
        call = background(leases.run, "k", pytest.fail, **YEARLY)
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
    end = pickle.loads(pickle.dumps(refusal.value)).recovery_end
    assert abs(end - recovering.sql("SELECT lease_recovery_end()")) < timedelta(seconds=10)


def test_fastapi_example_tells_a_period_from_a_conflict(leases, recovering):
    def status(leases):
        error = pytest.raises(NotAcquired, leases.acquire, "k", wait=0).value
        return asyncio.run(fastapi_app.refuse(None, error)).status_code

    with leases.acquire("k"), Leases(recovering.dsn) as other:
        assert (status(leases), status(other)) == (409, 503)


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("options", [{}, {"once": "key"}, {"wait": 0.05, **YEARLY}])
def test_run_fails_as_in_an_outage(recovering, driver, options):
    with Leases(lambda: driver.connect(recovering.dsn)) as leases:
        failure = pytest.raises(Error, leases.run, "k", pytest.fail, **options)
    failure.match(f'^lease "k" was not acquired: {REASON}')
    assert failure.value.sqlstate == "57P03"
    for error in (failure.value, pickle.loads(pickle.dumps(failure.value))):
        assert isinstance(error, driver.OperationalError) and isinstance(error, Error)
        assert not isinstance(error, NotAcquired)


def test_celery_records_no_success_if_the_wait_ends_in_the_period(recovering):
    result = program(f"""
        from celery import Celery
        from celery.contrib.testing.worker import start_worker
        from pg_lease import Leases

        app = Celery(broker="memory://", backend="cache+memory://")
        app.conf.broker_transport_options = dict(polling_interval=0.01)

        @app.task
        @Leases({recovering.dsn!r}).exclusive("k", wait=0.1)
        def task():
            pass

        with start_worker(app, perform_ping_check=False):
            result = task.delay()
            error = result.get(propagate=False, interval=0.01)
        print(result.state, error)
    """)
    assert re.match(f'FAILURE lease "k" was not acquired: {REASON}', result.stdout)


def test_run_fails_while_the_waiter_ahead_has_no_response_yet(recovering, background):
    def connect():
        is_connecting.set()
        may_connect.wait()
        return psycopg.connect(recovering.dsn)

    is_connecting, may_connect = threading.Event(), threading.Event()
    with Leases(connect) as leases:
        background(leases.acquire, "k")
        is_connecting.wait()
        threading.Timer(0.5, may_connect.set).start()
        pytest.raises(Error, leases.run, "k", pytest.fail, wait=0.001).match(REASON)


def test_calls_without_an_error_warn_once(recovering, caplog):
    async def main():
        async with aio.Leases(recovering.dsn) as leases:
            assert not any(await asyncio.gather(*map(leases.try_acquire, "abcdefgh")))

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

"""Fences in the transactions of Django, SQLAlchemy and psycopg2, and tasks of Celery."""

import asyncio
import subprocess
import sys
from contextlib import closing

import asyncpg
import psycopg2
import pytest
import sqlalchemy
from asgiref.sync import async_to_sync, sync_to_async
from django.db import DatabaseError, connection, transaction
from django.db.backends.postgresql import base as postgresql
from django.http import HttpResponse
from django.test import Client
from django.urls import path
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from helpers import DSN, ENVIRONMENT, database, fences, nothing, program, python, sql, state, until
from pg_lease import Error, Leases, Lost, aio


def view(request):
    with Leases(connection).acquire("k", ttl=600) as lease:
        lease.fence(connection)
    return HttpResponse(state("k"))


urlpatterns = [path("", view)]


@pytest.fixture(autouse=True)
def new_django_connection():
    yield
    connection.close()


def test_django_is_fenced_only_inside_atomic(leases):
    with leases.acquire("k") as lease:
        with pytest.raises(Error, match="needs a transaction"):
            lease.fence(connection)
        with transaction.atomic():
            lease.fence(connection)
            assert fences() == 1


def test_lease_inside_an_atomic_request_is_released_after_its_transaction():
    assert Client().get("/").content == b"held"
    until(lambda: state("k") == "free, released")


def test_djangos_error_of_a_fence_in_sql_is_also_lost(leases):
    with pytest.raises(Lost) as caught, leases.acquire("k") as lease, transaction.atomic():
        sql("SELECT lease_break('k')")
        connection.cursor().execute("SELECT lease_fence('k', %s)", [lease.token])
    assert isinstance(caught.value, DatabaseError)


def test_async_lease_fences_the_atomic_block_of_django():
    @sync_to_async
    @transaction.atomic
    def work(lease):
        async_to_sync(lease.fence)(connection)
        assert fences() == 1

    assert async_to_sync(aio.Leases(connection).run)("k", work)


def test_django_on_sqlite_fails_only_at_a_call_and_without_a_retry():
    result = program("""
        import asyncio, pathlib, unittest
        import django
        from django.conf import settings
        from django.db import connection
        from pg_lease import Leases, aio

        leases, async_leases = Leases(connection), aio.Leases(connection)
        sqlite = {"ENGINE": "django.db.backends.sqlite3", "NAME": pathlib.Path(":memory:")}
        settings.configure(DATABASES={"default": sqlite})
        django.setup()
        job = Leases(connection).exclusive("k", wait=600)(print)
        assert connection.cursor().execute("SELECT 1").fetchone() == (1,)

        for call in (
            job,
            lambda: leases.try_acquire("k"),
            lambda: leases.run("k", print, once="key", wait=600),
            lambda: leases.release_all("owner"),
            lambda: asyncio.run(async_leases.run("k", print)),
            lambda: asyncio.run(async_leases.run("k", print, wait=600)),
        ):
            message = "^Leases needs a PostgreSQL database, not SQLite$"
            unittest.TestCase().assertRaisesRegex(TypeError, message, call)
    """)
    assert not result.stderr


def test_backend_derived_from_djangos_may_report_another_vendor():
    class Derived(postgresql.DatabaseWrapper):
        vendor, display_name = "yugabyte", "YugabyteDB"

    with Leases(Derived(connection.settings_dict)) as leases:
        assert leases.run("k", nothing)


def test_djangos_runner_tests_the_example_and_drops_its_database():
    others = "FROM pg_stat_activity WHERE datname = 'jobs' AND pid <> pg_backend_pid()"
    sql(f"SELECT count(pg_terminate_backend(pid)) {others}")  # it is the template
    assert "Ran 2 tests" in python("-m", "django", "test", "shop", "--noinput").stderr
    assert not sql("SELECT count(*) FROM pg_database WHERE datname = 'test_jobs'")
    assert state("order-7") is None


def test_forked_celery_workers_queue_for_the_lease_of_an_order(leases):
    program("import celery_app, shop.tasks as t; t.ship.delay(7); t.ship.delay(7)")
    command = [sys.executable, "-m", "celery", "-A", "celery_app", "worker", "-c2"]
    with leases.acquire("order-7") as lease, subprocess.Popen(command, env=ENVIRONMENT) as worker:
        try:
            until("SELECT FROM leases WHERE waiters = 2")
            assert sql("SELECT count(*) FROM written") == 0
            lease.release()
            until("SELECT FROM leases WHERE name = 'order-7' AND grants = 3 AND state = 'free'")
        finally:
            worker.terminate()
    assert sql("SELECT array_agg(value) FROM written") == [7, 7]


def test_with_block_of_psycopg2_counts_as_a_transaction(leases):
    with closing(psycopg2.connect(DSN)) as db, leases.acquire("k") as lease:
        db.autocommit = True
        pytest.raises(Error, lease.fence, db)
        with db:
            lease.fence(db)
            assert fences() == 1


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_sqlalchemy_is_fenced_until_the_commit_and_never_in_autocommit(leases, driver):
    engine = sqlalchemy.create_engine(f"postgresql+{driver}://", poolclass=sqlalchemy.NullPool)
    autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
    with pytest.raises(Lost) as caught, leases.acquire(["a", "b"]) as lease:
        pytest.raises(Error, lease.fence, engine)
        with autocommit.begin() as db:
            pytest.raises(Error, lease.fence, db)
        for db in (Session(engine), engine.connect()):
            with db:
                lease.fence(db)
                assert fences() == 2
                db.commit()
                assert fences() == 0
        sql("SELECT lease_break('a')")
        with engine.begin() as db:
            db.exec_driver_sql("SELECT lease_fence('a', %s)", (lease.tokens["a"],))
    assert isinstance(caught.value, sqlalchemy.exc.DBAPIError)


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_async_sqlalchemy_is_fenced_until_the_commit_and_never_in_autocommit(driver):
    engine = create_async_engine(f"postgresql+{driver}://", poolclass=sqlalchemy.NullPool)

    async def work(lease):
        async with engine.execution_options(isolation_level="AUTOCOMMIT").begin() as db:
            for wrong in (db, engine, asyncpg.create_pool()):
                with pytest.raises(Error, match="transaction"):
                    await lease.fence(wrong)
            assert not await lease.hand_over(db)
        async with AsyncSession(engine) as db, db.begin():
            await lease.fence(db)
            assert fences() == 1
            await lease.finish(db)
        sql("SELECT lease_break('k')")
        async with engine.begin() as db:
            await lease.fence(db)

    with pytest.raises(Lost, match="broken"):
        asyncio.run(aio.Leases().run("k", work, once="key"))
    assert sql("SELECT state FROM lease_runs") == "succeeded"


def test_schema_may_have_the_characters_of_placeholders():
    schema = '"a %s :b @."'
    engine = sqlalchemy.create_engine("postgresql+psycopg:///other", poolclass=sqlalchemy.NullPool)
    with database(f"CREATE SCHEMA {schema}; CREATE EXTENSION lease SCHEMA {schema}") as db:
        with Leases(engine) as leases, leases.acquire("k") as lease, engine.begin() as transaction:
            lease.fence(transaction)
            assert db.execute(f"SELECT kind FROM {schema}.lease_waiters").fetchone() == ("fence",)

"""With several hosts, the library's connections go to the primary."""

import asyncio
import os
from contextlib import ExitStack, closing
from urllib.parse import quote

import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from django.db.utils import ConnectionHandler
from psycopg_pool import AsyncConnectionPool, ConnectionPool

from helpers import nothing, until
from pg_lease import Leases, aio
from servers import ORIGIN, Pgpool, Standby

PORT = os.environ["PGPORT"]


@pytest.fixture(scope="module")
def standby():
    with closing(Standby()) as server:
        yield server


@pytest.fixture
def use_service(tmp_path, monkeypatch):
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    return lambda *lines: (tmp_path / "services").write_text("\n".join(["[jobs]", *lines, ""]))


@pytest.fixture
def sources(use_service, monkeypatch):
    """Gives a function that returns each way to pass two hosts."""

    def engine(url, **options):
        result = sqlalchemy.create_engine(url, **options)
        stack.callback(result.dispose)
        return result

    def psycopg2_pool(*arguments, **options):
        result = psycopg2.pool.ThreadedConnectionPool(1, 4, *arguments, **options)
        stack.callback(result.closeall)
        return result

    def make(first, second):
        hosts = f"{first},{second}"
        use_service(f"host={hosts}")
        monkeypatch.delenv("PGHOST")
        query = f"host={first}:{PORT}&host={second}:{PORT}"
        django = {"ENGINE": "django.db.backends.postgresql", "NAME": "jobs", "HOST": hosts}
        return {
            "string": f"host={hosts}",
            "service": "service=jobs",
            "URL": f"postgresql://{quote(first, '')}:{PORT},{quote(second, '')}:{PORT}/jobs",
            "URL of SQLAlchemy": f"postgresql+asyncpg:///jobs?{query}",
            "Django": ConnectionHandler({"default": django})["default"],
            "psycopg pool": stack.enter_context(ConnectionPool(f"host={hosts}", min_size=2)),
            "keywords": stack.enter_context(ConnectionPool(kwargs={"host": hosts}, min_size=2)),
            "psycopg2 pool": psycopg2_pool(host=hosts),
            "psycopg2 service": psycopg2_pool("service=jobs"),
            "engine": engine(f"postgresql+psycopg:///jobs?{query}"),
            "connect_args": engine("postgresql+psycopg2://", connect_args={"host": hosts}),
            "NullPool": engine(f"postgresql+psycopg2:///?{query}", poolclass=sqlalchemy.NullPool),
        }

    with ExitStack() as stack:
        yield make


def test_standby_that_is_listed_first_is_passed_over(standby, sources):
    for name, source in sources(standby.host, ORIGIN).items():
        with Leases(source) as leases:
            assert leases.run(name, nothing), name


@pytest.mark.parametrize("order", [1, -1], ids=["standby first", "primary first"])
def test_two_pgpools_run_all_jobs(standby, order, sources):
    """Each reports the state of its first server, although it sends writes to the primary."""
    backends = (standby.host, ORIGIN)[::order]
    with closing(Pgpool(*backends)) as first, closing(Pgpool(*backends)) as second:
        for name, source in sources(first.host, second.host).items():
            with Leases(source) as leases:
                assert leases.run(name, nothing) and leases.run(name, nothing, once="key"), name


def test_list_of_only_standbys_is_an_outage(standby):
    with Leases(f"host={standby.host},{standby.host}") as leases:
        pytest.raises(psycopg.OperationalError, leases.run, "k", pytest.fail).match("read-only")


def test_role_that_is_read_only_until_a_hook_has_run(standby, monkeypatch):
    def allow_writes(db, _):
        db.execute("SET default_transaction_read_only = off")
        db.commit()

    monkeypatch.setenv("PGOPTIONS", "-c default_transaction_read_only=on")
    options = {"connect_args": {"host": f"{ORIGIN},{standby.host}"}}
    engine = sqlalchemy.create_engine(
        "postgresql+psycopg://", poolclass=sqlalchemy.NullPool, **options
    )
    sqlalchemy.event.listen(engine, "connect", allow_writes)
    with Leases(engine) as leases:
        assert leases.run("k", nothing)


def test_hosts_from_the_environment_serve_an_async_pool_too(standby, monkeypatch):
    async def main():
        async with AsyncConnectionPool(min_size=2, open=False) as pool, aio.Leases(pool) as leases:
            return await leases.run("k", lambda _: asyncio.sleep(0))

    monkeypatch.setenv("PGHOST", f"{standby.host},{ORIGIN}")
    assert Leases().run("k", nothing) and asyncio.run(main())


def test_engine_keeps_its_hooks_and_its_own_choice_of_host(standby):
    hosts = {"host": f"{standby.host},{ORIGIN}"}
    engine = sqlalchemy.create_engine("postgresql+psycopg://", connect_args=hosts)
    sqlalchemy.event.listen(engine, "do_connect", lambda *given: given[3].update(user="app"))
    with Leases(engine) as leases, leases.acquire("k", wait=0), engine.connect() as db:
        assert db.exec_driver_sql("SELECT pg_is_in_recovery()").scalar()
        role = "SELECT role FROM leases WHERE name = 'k' AND state = 'held'"
        until(lambda: db.exec_driver_sql(role).scalar() == "app")
    engine.dispose()


@pytest.mark.parametrize("place", ["string", "environment", "service", "single host"])
def test_choice_of_the_user_is_kept(standby, place, use_service, monkeypatch):
    dsn = f"host={standby.host},{ORIGIN}"
    if place == "environment":
        monkeypatch.setenv("PGTARGETSESSIONATTRS", "any")
    use_service("target_session_attrs=prefer-standby")
    dsn = {
        "string": f"{dsn} target_session_attrs=any",
        "service": f"{dsn} service=jobs",
        "single host": standby.dsn,
    }.get(place, dsn)
    with Leases(dsn) as leases:
        pytest.raises(psycopg.errors.ReadOnlySqlTransaction, leases.run, "k", pytest.fail)


def test_jobs_keep_their_leases_in_a_switchover(sources, caplog):
    """Renewals also meet the moment without a primary, in which a pool still connects."""
    with ExitStack() as stack:
        old = stack.enter_context(closing(Standby(failover_grace=0)))
        old.promote()
        new = stack.enter_context(closing(Standby(old.host, failover_grace=0)))
        everyone = sources(old.host, new.host)
        objects = {name: stack.enter_context(Leases(source)) for name, source in everyone.items()}
        for name, leases in objects.items():
            stack.enter_context(leases.acquire(name, ttl=18, wait=0))
        old.demote()
        stopped = new.sql("SELECT now()")
        until(lambda: all(f'could not renew lease "{name}"' in caplog.text for name in objects))
        new.promote()
        renewed = f"SELECT count(*) FROM leases WHERE state = 'held' AND renewed_at > '{stopped}'"
        until(lambda: new.sql(renewed) == len(objects) or "lost lease" in caplog.text)
        assert "lost lease" not in caplog.text
        assert all(leases.run("next", nothing) for leases in objects.values())

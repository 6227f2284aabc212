"""What only Python's pools have. test/pools has each pool in scarce surroundings."""

import threading
import time
from contextlib import ExitStack

import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool

from helpers import OURS, TESTED, nothing, program, sql, until
from pg_lease import Leases

URL = "postgresql+psycopg:///?application_name=tested"


@pytest.fixture
def role():
    """Gives a function that makes a role with that CONNECTION LIMIT."""

    def create(name, limit=-1):
        sql(f"CREATE ROLE {name} LOGIN CONNECTION LIMIT {limit}")
        names.append(name)
        return name

    names = []
    yield create
    for name in names:
        sql(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = %s", name
        )
        sql(f"DROP ROLE IF EXISTS {name}")


@pytest.mark.parametrize("options", [{}, {"poolclass": sqlalchemy.NullPool}])
def test_application_does_not_use_a_dialect_that_the_library_initializes(options, background):
    def initialize(connection):
        has_begun.set()
        time.sleep(0.3)  # for the application to overtake this thread
        usual(connection)

    engine, has_begun = sqlalchemy.create_engine(URL, **options), threading.Event()
    usual, engine.dialect.initialize = engine.dialect.initialize, initialize
    with Leases(engine) as leases:
        leader = background(leases.run, "k", nothing)
        assert has_begun.wait(60)
        with engine.connect():
            assert engine.dialect.server_version_info
        assert leader.result()
    engine.dispose()


def test_connection_beside_a_pool_outlasts_a_pause_but_not_the_pool():
    engine = sqlalchemy.create_engine(URL)
    with Leases(engine) as leases:
        assert leases.run("k", nothing)
        last = f"SELECT pid {OURS} ORDER BY query_start DESC"
        backend = sql(last)
        time.sleep(3)
        assert leases.run("k", nothing) and sql(last) == backend
        engine.dispose()
        until(f"SELECT {OURS} HAVING count(*) = 0")


@pytest.mark.parametrize("kind", ["engine", "psycopg", "psycopg2"])
def test_work_gets_the_whole_pool_if_the_limit_has_room(kind, role):
    user = role("limited", 8)
    with ExitStack() as stack:
        if kind == "engine":
            pool = sqlalchemy.create_engine(f"{URL}&user={user}", pool_size=3, max_overflow=0)
            borrow, give_back, close = pool.raw_connection, lambda db: db.close(), pool.dispose
        elif kind == "psycopg":
            pool = ConnectionPool(f"user={user}", min_size=3, open=True)
            borrow, give_back, close = pool.getconn, pool.putconn, pool.close
        else:
            pool = psycopg2.pool.ThreadedConnectionPool(1, 3, f"user={user}")
            borrow, give_back, close = pool.getconn, pool.putconn, pool.closeall
        stack.callback(close)
        leases = stack.enter_context(Leases(pool))
        assert leases.run("first", nothing)
        with leases.acquire("k") as lease:
            for _ in range(3):
                stack.callback(give_back, borrow())
            assert leases.run("beside", nothing) and not lease.lost


def test_children_of_fork_share_no_connection_that_the_library_has_borrowed(role):
    result = program(f"""
        import os, pg_lease, sqlalchemy
        engine = sqlalchemy.create_engine("{URL}&user={role("limited", 8)}")
        assert pg_lease.Leases(engine).run("import", id)
        for child in range(2):
            if not os.fork():
                with engine.connect() as db:
                    print(db.exec_driver_sql("SELECT pg_backend_pid()").scalar(), flush=True)
                os._exit(0)
            os.wait()
    """)
    assert len(set(result.stdout.split())) == 2


@pytest.mark.parametrize("is_disposed", [True, False])
def test_new_leases_follow_the_login_of_a_hook_and_old_ones_keep_theirs(is_disposed, role):
    def write(lease):
        with engine.begin() as db:
            lease.fence(db)

    engine, login = sqlalchemy.create_engine(URL), {"user": role("first")}
    sqlalchemy.event.listen(engine, "do_connect", lambda *given: given[3].update(login))
    with Leases(engine) as leases, leases.acquire("leader", ttl=3), leases.acquire("other"):
        assert leases.run("k", write)
        login["user"] = role("second")
        if is_disposed:
            engine.dispose()
        else:
            with engine.connect() as db:
                db.invalidate()
            engine.connect().close()
        assert leases.run("k", write)
        since = sql("SELECT now()")
        until(lambda: sql("SELECT renewed_at > %s FROM leases WHERE name = 'leader'", since))
    engine.dispose()


def test_calls_go_on_after_the_role_of_an_idle_connection_was_dropped(role):
    with Leases(lambda: psycopg.connect(TESTED, user=user)) as leases:
        user = role("first")
        assert leases.run("k", nothing)
        user = role("second")
        sql("DROP ROLE first")
        assert leases.run("k", nothing)

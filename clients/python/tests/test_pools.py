"""What only Python's pools have. test/pools has each pool in scarce surroundings."""

import contextvars
import queue
import threading
import time
from contextlib import ExitStack, suppress

import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool, PoolTimeout

from helpers import OURS, TESTED, nothing, program, sql, until
from pg_lease import Leases, _timeouts
from pg_lease._db.policy import Policy
from pg_lease._db.session import Session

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


def test_holder_takes_no_slot_of_a_tight_limit_while_the_pool_can_serve_its_requests(
    role, background, monkeypatch
):
    def next_replacement():
        routes = queue.Queue()
        monkeypatch.setattr(Policy, "better_route", lambda *given: routes.put(usual(*given)))
        return routes.get(timeout=60)

    usual, may_connect = Policy.better_route, threading.Event()
    may_connect.set()
    dsn = f"user={role('limited', 5)}"
    pool = ConnectionPool(
        dsn, min_size=2, max_size=3, configure=lambda _: may_connect.wait(60), open=True
    )
    pool.wait()
    with pool, Leases(pool) as leases:
        assert leases.run("first", nothing)
        with leases.acquire("k"), pool.connection():
            may_connect.clear()
            request = background(pool.getconn)
            until(lambda: pool.get_stats()["requests_waiting"])
            while_growing = next_replacement()
            may_connect.set()
            last = request.result()
            assert (while_growing, next_replacement()) == (None, None)
            pool.putconn(last)


@pytest.mark.parametrize("request_waits", [True, False])
def test_holder_returns_its_connection_to_a_pool_that_cannot_serve_a_request(request_waits, role):
    pool = ConnectionPool(f"user={role('limited', 5)}", min_size=3, open=True)
    pool.wait()
    with pool, Leases(pool) as leases:
        assert leases.run("first", nothing)
        with leases.acquire("k") as lease, pool.connection(), pool.connection():
            assert not pool.get_stats()["pool_available"]
            if not request_waits:
                while not pool.get_stats().get("requests_queued"):
                    with suppress(PoolTimeout):
                        pool.putconn(pool.getconn(timeout=0.01))
                until(lambda: pool.get_stats()["pool_available"])
            with pool.connection():
                assert not lease.lost


@pytest.mark.parametrize("limited", ["ROLE limited", "DATABASE jobs"])
def test_waiter_moves_to_the_pool_when_others_have_made_the_limit_tight(
    limited, role, leases, background, monkeypatch
):
    def is_in_queue_with_loan():
        stats = pool.get_stats()
        return stats["pool_available"] < stats["pool_size"] and sql(queued)

    monkeypatch.setattr(_timeouts, "LIMIT_CHECK_INTERVAL", 1)
    queued, dsn = "SELECT count(pid) FROM lease_waiters", f"user={role('limited')}"
    with ExitStack() as stack:
        sql(f"ALTER {limited} CONNECTION LIMIT 30")
        stack.callback(sql, f"ALTER {limited} CONNECTION LIMIT -1")
        pool = stack.enter_context(ConnectionPool(dsn, min_size=3))
        pool.wait()
        follower = stack.enter_context(Leases(pool))
        with leases.acquire("k"):
            run = background(follower.run, "k", nothing, wait=None)
            until(lambda: sql(queued))
            assert not is_in_queue_with_loan()
            for _ in range(13):
                stack.enter_context(psycopg.connect(dsn))
            until(is_in_queue_with_loan)
        assert run.result()


@pytest.mark.parametrize(("limit", "connected", "borrowed"), [(12, 1, 1), (12, 3, 0), (13, 1, 0)])
def test_small_limit_is_tight_until_an_engine_is_connected(limit, connected, borrowed, role):
    user = role("limited", limit)
    engine = sqlalchemy.create_engine(f"{URL}&user={user}", pool_size=3, max_overflow=0)
    for db in [engine.connect() for _ in range(connected)]:
        db.close()
    with Leases(engine) as leases, leases.acquire("k"):
        assert engine.pool.checkedout() == borrowed
    engine.dispose()


def test_url_serves_an_engine_whose_listener_needs_a_request():
    tenant, engine = contextvars.ContextVar("tenant"), sqlalchemy.create_engine(URL)
    sqlalchemy.event.listen(engine, "checkout", lambda *_: tenant.get())
    tenant.set("first")
    with Leases(engine) as leases:
        pytest.raises(LookupError, leases.acquire, "k")
    with Leases(engine.url) as leases, leases.acquire("k") as lease, engine.begin() as db:
        lease.fence(db)
    engine.dispose()


def test_underlying_pool_serves_an_engine_without_a_pool():
    with ConnectionPool(TESTED, min_size=2, close_returns=True) as pool, Leases(pool) as leases:
        engine = sqlalchemy.create_engine(URL, poolclass=sqlalchemy.NullPool, creator=pool.getconn)
        for _ in range(5):
            with leases.acquire("k") as lease, engine.begin() as db:
                lease.fence(db)
        until(lambda: pool.get_stats()["pool_available"] == 2)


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


def test_grant_counts_although_an_earlier_inspection_returns_after_it(role, monkeypatch):
    grant = "GRANT EXECUTE ON FUNCTION lease_renew_each TO PUBLIC"
    fetch = Session.fetch

    def slowly(session, *arguments):
        row = fetch(session, *arguments)
        sql(grant)
        return row

    monkeypatch.setattr(Session, "fetch", slowly)
    with ConnectionPool(f"user={role('late')}", open=True) as pool, Leases(pool) as leases:
        sql("REVOKE EXECUTE ON FUNCTION lease_renew_each FROM PUBLIC")
        try:
            assert leases.run("job", nothing)
        finally:
            sql(grant)

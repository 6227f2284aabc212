"""Connections and threads: how many there are, where they come from, and their end."""

import asyncio
import contextvars
import os
import pickle
import random
import socket
import threading
from contextlib import ExitStack, closing
from types import SimpleNamespace
from unittest import mock

import asyncpg
import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg.rows import dict_row
from psycopg2.extras import RealDictCursor
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sqlalchemy.ext.asyncio import create_async_engine

from helpers import DSN, OURS, TESTED, nothing, sql, state, until
from pg_lease import Error, Leases, Lost, NotAcquired, aio
from pg_lease._db import sources

RENEWED = "SELECT FROM leases WHERE renewed_at > acquired_at"


class Subclass(ConnectionPool):
    """The library borrows from it."""


class Subclass2(psycopg2.pool.ThreadedConnectionPool):
    """The library borrows from it."""


@pytest.fixture(
    params=[
        *(ConnectionPool, Subclass, psycopg2.pool.ThreadedConnectionPool, Subclass2),
        *("+psycopg", "+psycopg2"),
    ]
)
def pool(request):
    """A pool of four connections. In the end, each has to be back and unchanged."""
    with ExitStack() as stack:
        if request.param in (ConnectionPool, Subclass):
            pool = request.param(TESTED, open=True, kwargs={"row_factory": dict_row})
            stack.callback(pool.close)
            borrow, give_back = pool.getconn, pool.putconn
        elif not isinstance(request.param, str):
            pool = request.param(4, 4, TESTED, cursor_factory=RealDictCursor)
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
            until(f"SELECT FROM lease_waiters HAVING count(pid) >= {served}")
        assert all(waiter.result(20) for waiter in waiters)


def test_more_calls_than_the_pool_has_connections_take_turns(pool, background):
    with Leases(pool, connections=8) as leases, leases.acquire("other"):
        calls = [background(leases.run, f"k{i}", nothing) for i in range(100)]
        assert all(call.result() for call in calls)


def test_borrowed_connection_serves_renewals_and_calls_beside_an_exhausted_pool(background):
    sql("SELECT lease_try('busy', 'other', '1 h')")
    with Subclass(DSN, min_size=4, open=True) as pool, Leases(pool) as leases, ExitStack() as app:
        waiter = background(leases.acquire, "busy", 3)
        until("SELECT FROM lease_waiters")
        for _ in range(3):
            app.enter_context(pool.connection())
        assert leases.run("k", nothing)  # the waiter gives its connection up
        sql("SELECT lease_release('busy', 'other')")
        with waiter.result(60):
            assert leases.run("k", nothing, once="key")
            until(RENEWED)
        app.enter_context(pool.connection())


def test_borrowed_connection_outlasts_a_slow_renewal_beside_an_exhausted_pool(db):
    cut = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'relation'"
    with Subclass(DSN, min_size=2, open=True) as pool, Leases(pool) as leases:
        with leases.acquire("k", ttl=6, grace=0) as lease, pool.connection(), ExitStack() as app:
            queued = threading.Thread(target=app.enter_context, args=[pool.connection()])
            queued.start()
            with db.transaction():
                db.execute("LOCK TABLE dist_lock")
                until(lambda: sql(cut))
                db.execute("SELECT pg_sleep(1.5)")  # longer than a sixth of the ttl
            until(RENEWED)
            assert queued.is_alive()
            lease.release()
            queued.join()


def test_own_connections_have_the_current_password_and_the_hooks_of_the_pool():
    def configure(db, *_):
        db.cursor().execute("SET ROLE app")
        db.commit()

    async def configure_async(db):
        await db.execute("SET ROLE app")
        await db.commit()

    async def use_async_pool():
        pool = AsyncConnectionPool(kwargs=login, configure=configure_async, open=False)
        async with aio.Leases(pool) as leases:
            assert await leases.run("async", lambda _: asyncio.sleep(0))

    sql("GRANT app TO secret")
    login = {"user": "secret", "password": "wrong"}
    engine = sqlalchemy.create_engine("postgresql+psycopg://")
    sqlalchemy.event.listen(engine, "do_connect", lambda *given: given[3].update(login))
    sqlalchemy.event.listen(engine, "connect", configure)
    pool = ConnectionPool(kwargs=login, configure=configure, open=False)
    with Leases(engine) as of_engine, Leases(pool) as of_pool:
        for leases in (of_engine, of_pool):
            with pytest.raises(psycopg.OperationalError, match="password"):
                leases.acquire("k")
        login["password"] = "right"
        assert of_engine.run("engine", nothing) and of_pool.run("pool", nothing)
    asyncio.run(use_async_pool())
    assert sql("SELECT array_agg(role::text) FROM leases") == ["app"] * 3
    until(lambda: not sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'secret'"))


def test_objects_for_each_request_keep_no_connection_beside_the_pool():
    pool = ConnectionPool(TESTED, open=False)
    objects = [Leases(pool) for _ in range(120)]  # more than max_connections
    assert all(leases.run("k", nothing) for leases in objects)
    until(lambda: not sql(f"SELECT count(*) {OURS}"))


@pytest.mark.parametrize(
    "url",
    [
        "postgresql+asyncpg://secret:right@/jobs?ssl=disable&prepared_statement_cache_size=0",
        "postgresql+psycopg2://secret:r%69ght@/jobs",
    ],
)
def test_url_of_sqlalchemy_works(url):
    assert Leases(url).run("k", nothing)
    assert sql("SELECT role FROM leases") == "secret"


@pytest.mark.parametrize(
    "dialect, is_rendered",
    [("postgresql", False), ("postgresql+psycopg2", False), ("postgresql+psycopg2", True)],
)
def test_url_object_and_its_text_keep_password_and_spaces(dialect, is_rendered):
    query = {"options": "-c role=app -c work_mem=8MB"}
    url = sqlalchemy.URL.create(dialect, "secret", "right", database="jobs", query=query)
    sql("GRANT app TO secret")
    assert Leases(url.render_as_string(False) if is_rendered else url).run("k", nothing)
    assert sql("SELECT role FROM leases") == "app"


def test_plus_in_a_url_of_libpq_stays():
    with Leases("postgresql:///jobs?application_name=a+b&options=-c%20timezone%3DUTC+3") as leases:
        assert leases.run("k", nothing)
        assert sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'a+b'")


@pytest.mark.parametrize(
    "dsn",
    [
        "mysql://app:hidden@host/jobs",
        "postgresql://app:hidden%@host/jobs",
        "postgresql://app:hidden@[::1/jobs",
        "postgresql+asyncpg://app:hid/den@host/jobs?colour=red",
        "postgresql+psycopg://app:hidden/jobs",
        "password=very hidden",
    ],
)
def test_error_of_a_connection_string_shows_no_password(dsn):
    with pytest.raises(psycopg.ProgrammingError) as caught:
        Leases(dsn)
    assert "hid" not in str(caught.value) and not caught.value.__context__


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_settings_of_the_user_win_also_in_a_service_file(driver, tmp_path, monkeypatch):
    monkeypatch.setattr("pg_lease._db.settings.driver", driver)
    (tmp_path / "services").write_text("[jobs]\nconnect_timeout=77\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    with mock.patch("psycopg.connect", wraps=psycopg.connect) as connect:
        assert Leases("service=jobs keepalives_idle=66").run("k", nothing)
    with psycopg.connect(*connect.call_args.args) as db:
        settings = db.info.get_parameters()
    assert [settings[key] for key in ("connect_timeout", "keepalives_idle")] == ["77", "66"]
    assert settings["keepalives_count"] == "3"


def test_lease_from_an_async_pool_is_renewed_while_the_loop_is_blocked():
    async def main():
        async with AsyncConnectionPool(DSN, min_size=1, open=False) as pool:
            async with aio.Leases(pool) as leases, leases.acquire("k", ttl=3):
                until(RENEWED)
            async with pool.connection():
                assert state("k") == "free, released"
            pytest.raises(TypeError, Leases, pool)

    asyncio.run(main())


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_log_shows_no_password_from_the_invalid_url_of_a_function(driver, caplog):
    with Leases(lambda: driver.connect("postgresql://secret:very%hidden@/jobs")) as leases:
        pytest.raises(driver.ProgrammingError, leases.acquire, "k", wait=0.5)
    assert "invalid percent-encoded token" in caplog.text
    assert "hidden" not in caplog.text


def test_function_that_connects_may_change_its_password():
    with Leases(lambda: psycopg.connect(user="secret", password=password)) as leases:
        password = "wrong"
        with pytest.raises(psycopg.OperationalError, match="password"):
            leases.acquire("k")
        password = "right"
        assert leases.run("k", nothing)


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("first", ["library", "driver"])
def test_timeout_of_a_login_is_an_error_of_library_and_driver(driver, first, monkeypatch):
    if first == "library":
        monkeypatch.setattr(sources.Source, "total_timeout", lambda *_: 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        dsn = f"host=127.0.0.1 port={silent.getsockname()[1]} connect_timeout=2"
        source = dsn if driver is psycopg else psycopg2.pool.ThreadedConnectionPool(0, 1, dsn)
        with Leases(source) as leases, pytest.raises(Error, match="connect_timeout") as caught:
            leases.try_acquire("k")
    kind = psycopg.errors.ConnectionTimeout if driver is psycopg else psycopg2.OperationalError
    for error in (caught.value, pickle.loads(pickle.dumps(caught.value))):
        assert isinstance(error, kind) and isinstance(error, Error)
        assert str(error) == str(caught.value)


def test_stop_is_called_while_the_first_attempt_has_no_response(leases, db):
    def stop():
        seen.append(sql(f"SELECT pid {OURS} AND wait_event = 'relation'"))
        return seen[-1]

    assert leases.run("first", nothing)
    seen, backend = [], sql(f"SELECT pid {OURS} ORDER BY backend_start DESC")
    with db.transaction():
        db.execute("LOCK TABLE dist_lock")
        pytest.raises(NotAcquired, leases.acquire, "k", stop=stop)
    assert seen[-1] == backend  # a timeout would have replaced the connection


def test_threads_start_outside_the_context_of_the_request(monkeypatch):
    def start(thread):
        """Looks at the context where the instrumentation of OpenTelemetry copies it."""
        seen.add(request.get(None))
        usual(thread)

    request, seen, usual = contextvars.ContextVar("request"), set(), threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", start)
    request.set("first")
    with Leases(DSN) as leases:
        assert leases.run("k", nothing)
    assert seen == {None}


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
    pytest.raises(TypeError, Leases, sqlalchemy.create_engine("sqlite://")).match("psycopg")
    pytest.raises(TypeError, Leases(object).acquire, "k")
    pytest.raises(ValueError, Leases, connections=0)
    pytest.raises(ValueError, Leases, waits=-1)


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


def test_hand_over_without_an_answer_ends_as_a_loss(leases, db):
    reason = "the server did not answer in time"
    with closing(psycopg2.connect(DSN)) as other, pytest.raises(Lost, match=reason):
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
            with pytest.raises(Lost, match="the server did not answer in time") as caught:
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

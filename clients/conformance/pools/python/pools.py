"""The pools of the library's page. Each function opens one."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any

SIZE = int(os.environ["POOL_SIZE"])
PATIENCE = 30  # seconds for which a request waits for a connection
QUERY = os.environ["POOL_QUERY"]
HAS_HOOK = "POOL_HOOK" in os.environ

tenant: ContextVar[str] = ContextVar("tenant")
login = {"user": os.environ["PGUSER"]}
unprepared: dict[str, Any] = {"prepare_threshold": None} if os.getenv("POOL_UNPREPARED") else {}


@dataclass
class Pool:
    origin: Any  # for Leases()
    transaction: Callable[[], AbstractContextManager[Any]]  # runs QUERY; its value is for fence()
    evict: Callable[[], object]  # closes the connections of an earlier login
    close: Callable[[], object]


def require_tenant(*_: object) -> None:
    tenant.get()


def psycopg_pool(is_subclass: bool = False) -> Pool:
    from psycopg_pool import ConnectionPool

    class Subclass(ConnectionPool):
        pass

    pool = (Subclass if is_subclass else ConnectionPool)(
        kwargs=lambda: login | unprepared,
        check=require_tenant if HAS_HOOK else None,
        min_size=1,
        max_size=SIZE,
        timeout=PATIENCE,
        open=True,
    )

    @contextmanager
    def transaction() -> Iterator[Any]:
        with pool.connection() as db:
            db.execute(QUERY)
            yield db

    return Pool(pool, transaction, pool.drain, pool.close)


def psycopg2_pool() -> Pool:
    from psycopg2.extensions import connection, make_dsn
    from psycopg2.pool import PoolError, ThreadedConnectionPool

    def connect(dsn: str, *more: Any) -> Any:
        return connection(make_dsn(dsn, **login), *more)

    # This pool keeps only minconn connections, and does not wait for a free one.
    pool = ThreadedConnectionPool(SIZE, SIZE, "", connection_factory=connect)

    def borrow() -> Any:
        until = time.monotonic() + PATIENCE
        while time.monotonic() < until:
            with suppress(PoolError):
                db = pool.getconn()
                if db.info.user == login["user"]:
                    return db
                pool.putconn(db, close=True)
            time.sleep(0.01)
        raise TimeoutError("the application gets no connection of its pool")

    @contextmanager
    def transaction() -> Iterator[Any]:
        db = borrow()
        try:
            with db:
                db.cursor().execute(QUERY)
                yield db
        finally:
            pool.putconn(db)

    return Pool(pool, transaction, lambda: pool.putconn(borrow()), pool.closeall)


def sqlalchemy(driver: str, options: dict[str, Any]) -> Pool:
    from sqlalchemy import create_engine, event, text
    from sqlalchemy.orm import Session

    engine = create_engine(
        f"postgresql+{driver}://",
        connect_args=options,
        pool_size=SIZE,
        max_overflow=0,
        pool_timeout=PATIENCE,
    )
    event.listen(engine, "do_connect", lambda _, __, ___, settings: settings.update(login))
    if HAS_HOOK:
        event.listen(engine, "checkout", require_tenant)

    @contextmanager
    def transaction() -> Iterator[Any]:
        with Session(engine) as session, session.begin():
            session.execute(text(QUERY))
            yield session

    # The library would run the listener outside of any request, so its page says to pass the URL.
    return Pool(engine.url if HAS_HOOK else engine, transaction, engine.dispose, engine.dispose)


def django() -> Pool:
    from django.conf import settings
    from django.db import connection
    from django.db.transaction import atomic

    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": os.environ["PGDATABASE"],
        "USER": login["user"],
        "OPTIONS": {"pool": {"min_size": 1, "max_size": SIZE, "timeout": PATIENCE}},
    }
    settings.configure(DATABASES={"default": database})

    @contextmanager
    def transaction() -> Iterator[Any]:
        try:
            with atomic():
                connection.cursor().execute(QUERY)
                yield connection
        finally:
            connection.close()  # as at the end of a request

    def evict() -> None:
        connection.settings_dict["USER"] = login["user"]
        connection.close_pool()

    return Pool(connection, transaction, evict, lambda: connection.close_pool())


POOLS: dict[str, Callable[[], Pool]] = {
    "psycopg": psycopg_pool,
    "psycopg_subclass": partial(psycopg_pool, is_subclass=True),
    "psycopg2": psycopg2_pool,
    "sqlalchemy": partial(sqlalchemy, "psycopg", unprepared),
    "sqlalchemy_psycopg2": partial(sqlalchemy, "psycopg2", {}),
    "django": django,
}

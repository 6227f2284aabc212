"""Sends statements over a connection of the application, such as the fence of its transaction.

Invariant: an object counts as being in a transaction only if its driver or framework says so.
"""

import inspect
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ._clock import Job
from ._drivers import Arguments
from ._errors import Error
from ._session import copy_of_socket, cut
from ._statements import qualified, with_colons


def is_in_transaction(db: Any) -> bool:
    """Returns false if the next statement on a driver's connection would commit by itself."""
    if hasattr(db, "is_in_transaction"):  # asyncpg
        return bool(db.is_in_transaction())
    if not hasattr(db, "autocommit"):
        raise unsuitable(db)
    return bool(not db.autocommit or db.info.transaction_status != 0)


def watch_transaction(db: Any) -> Callable[[], bool]:
    """Returns a function that tells any thread whether a driver's connection has a transaction.

    A connection that the application drops must still close, and so end its fence.
    """
    with suppress(TypeError):  # such as the proxy of asyncpg's pool
        db = weakref.proxy(db)

    def is_open() -> bool:
        with suppress(Exception):  # it is gone, or back in its pool
            if hasattr(db, "is_in_transaction"):  # asyncpg
                return bool(db.is_in_transaction())
            return not db.closed and bool(db.info.transaction_status)
        return False

    return is_open


def require_transaction(is_open: bool, call: str) -> None:
    if not is_open:
        raise Error(f"{call}() needs a transaction, but the connection is in autocommit mode")


def require_autocommit(is_open: bool, db: Any) -> None:
    # A pipeline of psycopg commits at its end.
    if is_open or (hasattr(db, "pgconn") and db.pgconn.pipeline_status):
        raise Error("hand_over() needs a connection in autocommit mode, outside of a transaction")


@contextmanager
def cutter(db: Any) -> Iterator[Job]:
    """Gives a function with which another thread ends a driver's connection."""
    if hasattr(db, "is_in_transaction"):  # asyncpg
        loop = sys.modules["asyncio"].get_running_loop()
        yield lambda: loop.call_soon_threadsafe(db.terminate)
    else:
        # The protocol Connection has no fileno(). psycopg 3 has the socket in `info.pgconn`.
        fd = db.fileno() if hasattr(db, "fileno") else getattr(db.info, "pgconn", db.info).socket
        with copy_of_socket(fd) as copy:
            yield lambda: cut(copy)


class Link:
    """A connection of psycopg 3, psycopg2 or Django."""

    def __init__(self, db: Any, of_driver: Any) -> None:
        self._db = db
        self.of_driver = of_driver

    def is_in_transaction(self) -> bool:
        if hasattr(self.of_driver, "pgconn_ptr") and not is_in_transaction(self.of_driver):
            # Inside `with db:`, psycopg2 ignores autocommit. That shows only after a statement.
            self.ask("SELECT 1", "", {})
        return is_in_transaction(self.of_driver)

    def ask(self, statement: str, schema: str, arguments: Arguments) -> bool:
        """Returns whether the answer has a row."""
        with self._db.cursor() as cursor:
            cursor.execute(qualified(statement, schema), arguments)
            return cursor.fetchone() is not None


class _AlchemyLink(Link):
    def is_in_transaction(self) -> bool:
        return not self._db.connection.dbapi_connection.autocommit

    def ask(self, statement: str, schema: str, arguments: Arguments) -> bool:
        text = sys.modules["sqlalchemy"].text(with_colons(statement, schema))
        return bool(self._db.execute(text, arguments).all())


def is_of_django(db: Any) -> bool:
    return hasattr(db, "in_atomic_block")


def is_async(db: Any) -> bool:
    return inspect.iscoroutinefunction(getattr(db, "execute", None))


def unsuitable(db: Any) -> Error:
    return Error(f"expected the connection or session of a transaction, not {type(db).__name__}")


def link_for(db: Any) -> Link:
    """Refuses pools and engines, which would run each statement on another connection."""
    if is_async(db):
        raise Error(f"{type(db).__name__} needs a lease of pg_lease.aio")
    if is_of_django(db):
        db.ensure_connection()
        return Link(db, db.connection)
    if hasattr(db, "get_bind"):  # a Session
        db = db.connection()
    if hasattr(db, "exec_driver_sql"):
        return _AlchemyLink(db, db.connection.driver_connection)
    if hasattr(db, "cursor"):
        return Link(db, getattr(db, "driver_connection", db))
    raise unsuitable(db)

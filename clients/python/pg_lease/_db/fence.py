"""Runs statements on the application's own connection, such as the fence of its transaction.

Invariant: a connection counts as being in a transaction only if its driver or framework says so.
"""

import inspect
import sys
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from .._clock import Job
from .._errors import Error
from .drivers import Arguments
from .session import Session, copy_of_socket, disconnect
from .sql import IS_OPEN
from .statements import numbered, qualified, with_colons


def is_in_transaction(db: Any) -> bool:
    """Returns false if the next statement on a driver's connection would commit by itself."""
    if hasattr(db, "is_in_transaction"):  # asyncpg
        return bool(db.is_in_transaction())
    if not hasattr(db, "autocommit"):
        raise unsuitable(db)
    return bool(not db.autocommit or db.info.transaction_status != 0)


class FencedTransaction:
    """A transaction of the application that has passed a fence. Any thread may check it.

    The driver shows only whether the connection is in some transaction, which may be a later one of
    another user of the pool. The server can tell them apart by the transaction ID.
    """

    def __init__(self, db: Any, transaction_id: str) -> None:
        # A connection that the application drops must still close, and so end its fence.
        with suppress(TypeError):  # Some objects have no weak references, such as asyncpg's proxy.
            db = weakref.proxy(db)
        self._db = db
        self._id = transaction_id
        self._has_ended = False

    def seems_open(self) -> bool:
        """Asks only the driver. False is certain, but true may refer to a later transaction."""
        if self._has_ended:
            return False
        with suppress(Exception):  # The connection may be gone, or back in its pool.
            if hasattr(self._db, "is_in_transaction"):  # asyncpg
                return bool(self._db.is_in_transaction())
            return not self._db.closed and bool(self._db.info.transaction_status)
        return False

    def verify(self, session: Session, until: float) -> None:
        """Asks the server whether the transaction is still open, and corrects `seems_open`."""
        if self.seems_open():
            self._has_ended = session.query(IS_OPEN, {"xid": self._id}, until) != "t"


def request_for(
    factory: object, statement: str, schema: str, arguments: Arguments
) -> tuple[str, object]:
    """Returns the arguments of `execute()`, with the placeholders that a cursor class expects."""
    raw = sys.modules.get("psycopg.raw_cursor")  # The application may use psycopg2 instead.
    if (
        raw
        and isinstance(factory, type)
        and issubclass(factory, (raw.RawCursor, raw.AsyncRawCursor))
    ):
        text, names = numbered(statement, schema)
        return text, [arguments[name] for name in names]
    return qualified(statement, schema), arguments


def first_value(cursor: Any, row: Any) -> str | None:
    """Returns a row's first value whatever the cursor's row type, or None for NULL or no row."""
    if row is None:
        return None
    if hasattr(cursor, "pgresult"):  # psycopg 3
        value = cursor.pgresult.get_value(0, 0)
        return None if value is None else str(value, "ascii")
    value = next(iter(row.values())) if isinstance(row, Mapping) else row[0]
    return None if value is None else str(value)


def require_transaction(is_open: bool, call: str) -> None:
    if not is_open:
        raise Error(f"{call}() needs a transaction, but the connection is in autocommit mode")


def require_autocommit(is_open: bool, db: Any) -> None:
    # A psycopg pipeline commits only at its end.
    if is_open or (hasattr(db, "pgconn") and db.pgconn.pipeline_status):
        raise Error("hand_over() needs a connection in autocommit mode, outside of a transaction")


@contextmanager
def disconnector(db: Any) -> Iterator[Job]:
    """Yields a function that another thread can call to end a driver's connection."""
    if hasattr(db, "is_in_transaction"):  # asyncpg
        loop = sys.modules["asyncio"].get_running_loop()
        yield lambda: loop.call_soon_threadsafe(db.terminate)
    else:
        # Our Connection protocol has no fileno(). psycopg 3 has the socket in `info.pgconn`.
        fd = db.fileno() if hasattr(db, "fileno") else getattr(db.info, "pgconn", db.info).socket
        with copy_of_socket(fd) as copy:
            yield lambda: disconnect(copy)


class AppConnection:
    """Wraps a psycopg 3, psycopg2 or Django connection. `raw` is the driver's connection."""

    def __init__(self, db: Any, raw: Any) -> None:
        self._db = db
        self.raw = raw

    def is_in_transaction(self) -> bool:
        if hasattr(self.raw, "pgconn_ptr") and not is_in_transaction(self.raw):
            # Inside `with db:`, psycopg2 ignores autocommit. That shows only after a statement.
            self.query("SELECT 1", "", {})
        return is_in_transaction(self.raw)

    def query(self, statement: str, schema: str, arguments: Arguments) -> str | None:
        """Returns the first value of the result, or None for NULL or no row."""
        with self._db.cursor() as cursor:
            cursor.execute(*request_for(cursor.__class__, statement, schema, arguments))
            return first_value(cursor, cursor.fetchone())


class _AlchemyConnection(AppConnection):
    def is_in_transaction(self) -> bool:
        return not self._db.connection.dbapi_connection.autocommit

    def query(self, statement: str, schema: str, arguments: Arguments) -> str | None:
        text = sys.modules["sqlalchemy"].text(with_colons(statement, schema))
        rows = self._db.execute(text, arguments).all()
        return first_value(None, rows[0] if rows else None)


def is_django(db: Any) -> bool:
    return hasattr(db, "in_atomic_block")


def is_async(db: Any) -> bool:
    return inspect.iscoroutinefunction(getattr(db, "execute", None))


def unsuitable(db: Any) -> Error:
    return Error(f"expected the connection or session of a transaction, not {type(db).__name__}")


def wrap_connection(db: Any) -> AppConnection:
    """Rejects pools and engines, which would run each statement on another connection."""
    if is_async(db):
        raise Error(f"{type(db).__name__} is asynchronous: acquire the lease with pg_lease.aio")
    if is_django(db):
        db.ensure_connection()
        return AppConnection(db, db.connection)
    if hasattr(db, "get_bind"):  # This is a SQLAlchemy Session.
        db = db.connection()
    if hasattr(db, "exec_driver_sql"):
        return _AlchemyConnection(db, db.connection.driver_connection)
    if hasattr(db, "cursor"):
        return AppConnection(db, getattr(db, "driver_connection", db))
    raise unsuitable(db)

"""Hides the differences of psycopg 3 and psycopg2.

Invariant: each statement is a transaction of its own, and nothing is prepared by name. The answer
is the first value as a text, whatever row factory the application has given the connection.
"""

import ctypes
import select
import sys
from collections.abc import Mapping
from functools import cache
from typing import Any

from ._statements import numbered, qualified

Arguments = Mapping[str, object]


@cache
def libpq_of(driver: Any) -> ctypes.CDLL:
    """Returns the driver's libpq. Calls through ctypes do not keep the interpreter's lock."""
    if driver.__name__ == "psycopg2":
        return ctypes.CDLL(driver._psycopg.__file__)
    if driver.pq.__impl__ == "python":
        return ctypes.CDLL(driver.pq.misc.find_libpq_full_path())
    # This also has the symbols of the libraries of the module.
    return ctypes.CDLL(sys.modules[driver.pq.PGconn.__module__].__file__)


def is_ready(descriptor: int, is_waiting: bool, or_writable: bool = False) -> bool:
    """Returns whether a socket has input. Needs no free file descriptor, unlike `selectors`."""
    timeout = None if is_waiting else 0
    if not hasattr(select, "poll"):  # eventlet removes it
        return any(select.select([descriptor], [descriptor] if or_writable else [], [], timeout))
    poll = select.poll()
    poll.register(descriptor, select.POLLIN | select.POLLOUT if or_writable else select.POLLIN)
    return bool(poll.poll(timeout))


class _CancelRequest:
    """Asks the server to end the current statement of a connection.

    psycopg2 and the C module of psycopg keep the interpreter's lock until the server has answered.
    """

    def __init__(self, libpq: ctypes.CDLL, pgconn: int) -> None:
        self._libpq = libpq
        self._libpq.PQgetCancel.restype = ctypes.c_void_p
        self._request = ctypes.c_void_p(self._libpq.PQgetCancel(ctypes.c_void_p(pgconn)))

    def __call__(self) -> None:
        self._libpq.PQcancel(self._request, ctypes.create_string_buffer(256), 256)

    def __del__(self) -> None:
        self._libpq.PQfreeCancel(self._request)


def _cancel_request(driver: Any, db: Any, pgconn: int) -> Any:
    """Returns a function that cancels the statement of `db`, even if `db` lost the connection."""
    libpq = libpq_of(driver)
    return _CancelRequest(libpq, pgconn) if hasattr(libpq, "PQgetCancel") else db.cancel


def _text(value: object) -> str:
    """Returns a value in the text format of the server."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "t" if value else "f"
    if isinstance(value, list):
        return "{" + ",".join(map(_element, value)) + "}"
    return str(value)


def _element(value: object) -> str:
    if isinstance(value, str):
        return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return "NULL" if value is None else _text(value)


class Psycopg:
    """Uses `psycopg.pq`, which is faster than a cursor, and needs no change of the connection."""

    blocks_process = False

    def __init__(self, db: Any) -> None:
        self._driver = sys.modules["psycopg"]
        self._pgconn = db.pgconn
        self._encoding = db.info.encoding.replace("ascii", "utf-8")
        self._socket = db.fileno()
        self.cancel = _cancel_request(self._driver, db, db.pgconn.pgconn_ptr)

    def ask(self, statement: str, schema: str, arguments: Arguments) -> str | None:
        text, names = numbered(statement, schema)
        values = [self._encode(arguments[name]) for name in names]
        self._pgconn.send_query_params(text.encode(self._encoding), values)
        while self._pgconn.flush():
            self._wait(or_writable=True)
        result = self._next_result()
        try:
            # The commit can fail after the rows have come.
            while later := self._next_result():
                result = result if self._is_error(result) else later
        except self._driver.Error:
            if not self._is_error(result):
                raise
        if self._is_error(result):
            raise self._driver.errors.error_from_result(result, self._encoding)
        value = result.get_value(0, 0) if result.ntuples else None
        return None if value is None else str(value, self._encoding)

    def drain(self) -> None:
        """Waits for the end of a statement whose `ask` was interrupted."""
        while self._next_result():
            pass

    def restore(self) -> None:
        """Has nothing to undo."""

    def _is_error(self, result: Any) -> bool:
        return bool(result.status == self._driver.pq.ExecStatus.FATAL_ERROR)

    def _encode(self, value: object) -> bytes | None:
        if value is None:
            return None
        text = _text(value)
        if "\0" in text:  # libpq would cut the text there
            raise self._driver.DataError("a text for PostgreSQL cannot contain NUL")
        return text.encode(self._encoding)

    def _next_result(self) -> Any:
        while self._pgconn.is_busy():
            self._wait(or_writable=False)
        return self._pgconn.get_result()

    def _wait(self, or_writable: bool) -> None:
        is_ready(self._socket, is_waiting=True, or_writable=or_writable)
        self._pgconn.consume_input()


class Psycopg2:
    def __init__(self, db: Any) -> None:
        self._driver = sys.modules["psycopg2"]
        self._db = db
        self._was_autocommit, db.autocommit = db.autocommit, True
        self._cursor = db.cursor(cursor_factory=self._driver.extensions.cursor)
        self.cancel = _cancel_request(self._driver, db, db.pgconn_ptr)

    @property
    def blocks_process(self) -> bool:
        """Whether threads are greenlets, none of which runs during a statement."""
        gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
        is_green = (gevent and gevent.is_module_patched("threading")) or (
            eventlet and eventlet.is_monkey_patched("thread")
        )
        return bool(is_green) and not self._driver.extensions.get_wait_callback()

    def ask(self, statement: str, schema: str, arguments: Arguments) -> str | None:
        # One literal for an array keeps its length out of pg_stat_statements.
        arrays = {key: _text(each) for key, each in arguments.items() if isinstance(each, list)}
        self._cursor.execute(qualified(statement, schema), {**arguments, **arrays})
        row = self._cursor.fetchone()
        return None if not row or row[0] is None else _text(row[0])

    def drain(self) -> None:
        """Has nothing to wait for, because signal handlers run after the statement."""

    def restore(self) -> None:
        """Leaves the connection as its pool has lent it."""
        self._db.autocommit = self._was_autocommit


def driver_for(db: Any) -> Psycopg | Psycopg2:
    if not hasattr(db, "pgconn") and not hasattr(db, "pgconn_ptr"):
        raise TypeError(f"Leases needs connections of psycopg or psycopg2, not {type(db).__name__}")
    if db.info.transaction_status:
        db.commit()  # the application has prepared the session, for example by SET ROLE
    return Psycopg(db) if hasattr(db, "pgconn") else Psycopg2(db)

"""Gets connections from what the application has: a connection string, a function or a pool.

Invariant: each connection comes with the function that gives it back, also if it is broken.
"""

import ctypes
import importlib
import inspect
import math
import os
import re
import sys
import time
from collections.abc import Callable
from typing import Any

from ._drivers import libpq_of
from ._errors import is_of_database
from ._times import clock

try:
    _driver = importlib.import_module("psycopg")
    _parse, _make_dsn = _driver.conninfo.conninfo_to_dict, _driver.conninfo.make_conninfo
except ImportError:
    _driver = importlib.import_module("psycopg2")
    _parse, _make_dsn = _driver.extensions.parse_dsn, _driver.extensions.make_dsn

# A connection ends within a minute after the server has vanished.
_SETTINGS = {
    "keepalives_idle": 30,
    "keepalives_interval": 10,
    "keepalives_count": 3,
    "tcp_user_timeout": 60000,
    "fallback_application_name": "pg_lease",
}
_REFUSAL = re.compile("authentication failed|no password|pg_hba|not permitted|does not exist")

# A connection, and a function that ends its use. The argument tells whether it is still good.
Loan = tuple[Any, Callable[[bool], object]]


class Source:
    """A function that connects, and the base of the other sources."""

    pool_size: float = 0  # without a pool, the library keeps idle connections itself
    needs_loop = False
    patience: float = 30  # for `open`, which may have no limit of its own

    def __init__(self, origin: Any) -> None:
        self.origin = origin

    def note_caller(self) -> None:
        """Runs in the caller's thread, before each call of the library."""

    def open(self, timeout: int) -> Loan:
        db = self._connect(timeout)
        return db, lambda _: db.close()

    def is_refusal(self, error: Exception) -> bool:
        """Returns whether `open` has failed because of the configuration."""
        is_outage = isinstance(error, OSError) or is_of_database(error)
        return not is_outage or bool(_REFUSAL.search(str(error)))

    def _connect(self, timeout: int) -> Any:
        return self.origin()


class _Dsn(Source):
    patience = math.inf  # connect_timeout counts for each host

    def _connect(self, timeout: int) -> Any:
        return _driver.connect(self._complete(timeout))

    def is_refusal(self, error: Exception) -> bool:
        """Connects once more, and returns whether the role, its password or the database is wrong.

        The drivers do not tell. libpq has the SQLSTATE in messages of this verbosity only.
        """
        libpq = libpq_of(_driver)
        if not hasattr(libpq, "PQreset"):
            return False
        libpq.PQconnectStart.restype = ctypes.c_void_p
        libpq.PQerrorMessage.restype = ctypes.c_char_p
        db = ctypes.c_void_p(libpq.PQconnectStart(self._complete(2).encode()))
        libpq.PQsetErrorVerbosity(db, 3)  # PQERRORS_SQLSTATE
        libpq.PQreset(db)
        message = libpq.PQerrorMessage(db).strip()
        needs_password = libpq.PQconnectionNeedsPassword(db)
        libpq.PQfinish(db)
        return bool(needs_password or message.endswith((b"28P01", b"28000", b"3D000")))

    def _complete(self, timeout: int) -> str:
        """Adds the settings of this library to those of the caller."""
        settings: dict[str, object] = {
            **_SETTINGS,
            "connect_timeout": os.environ.get("PGCONNECT_TIMEOUT", timeout),
            **_parse(self.origin),
            "client_encoding": "UTF8",  # has each character that the name of a lease may have
        }
        return str(_make_dsn(**settings))


class _Django(Source):
    """Connects with the current settings of Django, which name another database during tests."""

    def _connect(self, timeout: int) -> Any:
        wrapper = self.origin.copy()
        options = {**_SETTINGS, "connect_timeout": timeout, **wrapper.settings_dict["OPTIONS"]}
        options.pop("pool", None)
        wrapper.settings_dict["OPTIONS"] = options
        wrapper.connect()
        return wrapper.connection


class _Pool(Source):
    """A ConnectionPool of psycopg_pool."""

    def __init__(self, pool: Any) -> None:
        super().__init__(pool)
        self.pool_size = pool.max_size

    def open(self, timeout: int) -> Loan:
        def end(is_good: bool) -> None:
            if not is_good:
                db.pgconn.finish()
            self._put(db)

        db = self._get()
        return db, end

    def _get(self) -> Any:
        return self.origin.getconn()

    def _put(self, db: Any) -> None:
        self.origin.putconn(db)


class _AsyncPool(_Pool):
    """Only borrowing and giving back need the event loop. Threads run the statements."""

    needs_loop = True

    def note_caller(self) -> None:
        self._asyncio = sys.modules["asyncio"]
        self._loop = self._asyncio.get_running_loop()

    def _get(self) -> Any:
        return self._asyncio.run_coroutine_threadsafe(self.origin.getconn(), self._loop).result()

    def _put(self, db: Any) -> None:
        if self._loop.is_closed():
            db.pgconn.finish()
        else:
            self._asyncio.run_coroutine_threadsafe(self.origin.putconn(db), self._loop)


class _Psycopg2Pool(Source):
    def __init__(self, pool: Any) -> None:
        if isinstance(pool, sys.modules["psycopg2.pool"].SimpleConnectionPool):
            raise TypeError("Leases has threads, so it needs a ThreadedConnectionPool")
        super().__init__(pool)
        self.pool_size = pool.maxconn

    def open(self, timeout: int) -> Loan:
        db = self._get(clock() + timeout)
        return db, lambda is_good: self.origin.putconn(db, close=not is_good)

    def _get(self, until: float) -> Any:
        """Waits for a free connection, which this pool does not do itself."""
        while True:
            try:
                return self.origin.getconn()
            except sys.modules["psycopg2.pool"].PoolError:
                if self.origin.closed or clock() >= until:
                    raise
            time.sleep(0.005)


class _Engine(Source):
    """An Engine of SQLAlchemy."""

    def __init__(self, engine: Any) -> None:
        pools = sys.modules["sqlalchemy.pool"]
        if engine.dialect.is_async or not engine.dialect.driver.startswith("psycopg"):
            raise TypeError("Leases needs an engine from create_engine(), with psycopg or psycopg2")
        if not isinstance(engine.pool, (pools.QueuePool, pools.NullPool)):
            raise TypeError("Leases needs an engine that lends each connection to one user")
        super().__init__(engine)
        if isinstance(engine.pool, pools.QueuePool):
            self.pool_size = engine.pool.size() or math.inf

    def open(self, timeout: int) -> Loan:
        lent = self.origin.raw_connection()
        return lent.driver_connection, lambda good: lent.close() if good else lent.invalidate()


def source_for(origin: Any) -> Source:
    """Raises TypeError for an unknown origin, and the driver's error for a wrong string."""
    if isinstance(origin, str):
        _parse(origin)
        return _Dsn(origin)
    # An attribute of Django's proxy would read the settings, which may not be there yet.
    if type(origin).__module__.startswith("django.") or hasattr(origin, "settings_dict"):
        return _Django(origin)
    if hasattr(origin, "raw_connection"):
        return _Engine(origin)
    if hasattr(origin, "maxconn"):
        return _Psycopg2Pool(origin)
    if hasattr(origin, "getconn"):
        return _AsyncPool(origin) if inspect.iscoroutinefunction(origin.getconn) else _Pool(origin)
    if callable(origin) and not inspect.iscoroutinefunction(origin):
        return Source(origin)
    raise TypeError(
        "Leases needs a connection string, a pool of psycopg, an engine, django.db.connection,"
        f" or a plain function that connects, not {type(origin).__name__}"
    )

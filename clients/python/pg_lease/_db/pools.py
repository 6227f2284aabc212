"""Connects with the settings and hooks of the application's pool, or borrows from it.

Only this file reads private attributes of pools. If they are missing, the library borrows.

Invariant: a child of fork() never borrows a connection that its parent may be using.
"""

import inspect
import math
import os
import sys
import time
import weakref
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import suppress
from typing import Any

from .. import _timeouts as timeouts
from .._clock import clock
from .._errors import Error
from .settings import choice_of_host, parse, with_service
from .sources import Django, Dsn, Function, Handle, Identity, Source

_pools: weakref.WeakSet[_Pool] = weakref.WeakSet()
_borrowed_engines: weakref.WeakSet[Any] = weakref.WeakSet()


def _stop_borrowing() -> None:
    while _borrowed_engines:  # The application may not know that these engines have a connection.
        _borrowed_engines.pop().dispose(close=False)
    for pool in _pools:
        pool.can_borrow = pool.can_borrow and pool.is_empty()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_stop_borrowing)


def _is_plain(pool: Any, module: str, *private: str) -> bool:
    """Returns false for a subclass or a proxy, which may connect in another way."""
    is_from_module = type(pool).__module__.partition(".")[0] == module
    return is_from_module and all(hasattr(pool, name) for name in private)


class _Pool(Source):
    def __init__(self, pool: Any, size: float, can_connect: bool) -> None:
        super().__init__(pool)
        self.pool_size = size
        self.can_connect = can_connect
        self.can_borrow = size > 0
        self._seen: weakref.WeakSet[Any] = weakref.WeakSet()
        self._user: str | None = None
        _pools.add(self)

    def note_caller(self) -> None:
        if not self.can_connect and not self.can_borrow:
            raise Error(
                f"this {type(self.origin).__name__} has connections from before fork(): give"
                " Leases a connection string, or make the pool and Leases after fork()"
            )

    def is_empty(self) -> bool:
        return self._is_closed() or getattr(self.origin, "minconn", 1) == 0

    def is_temporary(self) -> bool:
        return self._is_closed()

    def capacity(self) -> float:
        return 0 if self._is_closed() else self.pool_size

    def _is_closed(self) -> bool:
        return bool(getattr(self.origin, "closed", False))

    def _newest_user(self, connections: Iterable[Any]) -> str | None:
        """Returns the user of the newest connection, because a hook may have chosen it."""
        for db in connections:
            if db is not None and db not in self._seen:
                self._seen.add(db)
                with suppress(Exception):  # The connection may just have been closed.
                    self._user = db.info.user
        return self._user


class _PsycopgPool(_Pool):
    def __init__(self, pool: Any) -> None:
        is_plain = _is_plain(pool, "psycopg_pool", "_configure", "_pool", "_nconns")
        super().__init__(pool, pool.max_size or math.inf, is_plain)

    def count_open(self) -> int:
        return int(self.origin._nconns)

    def is_full(self) -> bool:
        return not self.origin._pool and self.origin._nconns >= (self.origin.max_size or math.inf)

    def is_starved(self) -> bool:
        stats = self.origin.get_stats()
        # Errors count too, because a request with a short timeout can fail between two checks.
        has_demand = stats["requests_waiting"] > 0 or stats.get("requests_errors", 0) > 0
        # The pool already looks full while it opens its last connection.
        return has_demand and self.is_full() and not getattr(self.origin, "_growing", False)

    def identity(self) -> Identity:
        pool = self.origin
        user = pool.kwargs.get("user") if isinstance(pool.kwargs, dict) else None
        settings = (pool.conninfo, user, getattr(pool, "_drained_at", None))
        return Identity(settings, self._newest_user(tuple(pool._pool)))

    def connect(self, timeout: int, any_host: bool = False) -> Handle:
        db = self._connect(timeout, any_host)
        try:
            if self.origin._configure:
                self._call(self.origin._configure, db)
        except BaseException:
            db.pgconn.finish()
            raise
        return db, lambda _: db.pgconn.finish()

    def borrow(self) -> Handle:
        def end(is_reusable: bool) -> None:
            if not is_reusable:
                db.pgconn.finish()
            self._put(db)

        db = self._get()
        return db, end

    def _get(self) -> Any:
        """Borrows a connection, even if the `check` hook misses a request's context variable.

        The pool itself would retry that hook until its timeout.
        """
        pool = self.origin
        has_hook = self.can_connect and getattr(pool, "_check", None) and not self._is_closed()
        if has_hook and hasattr(pool, "_getconn_unchecked"):
            db = self._call(pool._getconn_unchecked, pool.timeout)
            try:
                with suppress(LookupError):
                    self._call(pool._check, db)
                return db
            except Exception:
                self._put(db)
        return self._call(pool.getconn)

    def _connect(self, timeout: int, any_host: bool) -> Any:
        pool = self.origin
        conninfo = (self._call(pool.conninfo) if callable(pool.conninfo) else pool.conninfo) or ""
        options = (self._call(pool.kwargs) if callable(pool.kwargs) else pool.kwargs) or {}
        options = self._defaults(parse(conninfo) | options, timeout, any_host) | options
        return self._call(self._connection_class().connect, conninfo, **options)

    def _connection_class(self) -> Any:
        return self.origin.connection_class

    def _call(self, function: Any, *arguments: Any, **options: Any) -> Any:
        return function(*arguments, **options)

    def _put(self, db: Any) -> None:
        self.origin.putconn(db)


class _AsyncPool(_PsycopgPool):
    """Only the pool and its hooks need the event loop. Threads run the statements."""

    needs_loop = True

    def note_caller(self) -> None:
        super().note_caller()
        self._asyncio = sys.modules["asyncio"]
        self._loop = self._asyncio.get_running_loop()

    def _connection_class(self) -> Any:
        psycopg, wanted = sys.modules["psycopg"], self.origin.connection_class
        has_hooks = self.origin._configure or wanted is not psycopg.AsyncConnection
        return wanted if has_hooks else psycopg.Connection

    def _call(self, function: Any, *arguments: Any, **options: Any) -> Any:
        result = function(*arguments, **options)
        return self._in_loop(result).result() if inspect.iscoroutine(result) else result

    def _put(self, db: Any) -> None:
        if self._loop.is_closed():
            db.pgconn.finish()
        else:
            self._in_loop(self.origin.putconn(db))

    def _in_loop(self, call: Coroutine[Any, Any, Any]) -> Any:
        return self._asyncio.run_coroutine_threadsafe(call, self._loop)


class _Psycopg2Pool(_Pool):
    has_queue = False
    passes_refusals = True

    def __init__(self, pool: Any) -> None:
        if isinstance(pool, sys.modules["psycopg2.pool"].SimpleConnectionPool):
            raise TypeError("Leases uses threads, so it needs a ThreadedConnectionPool")
        is_plain = _is_plain(pool, "psycopg2", "_args", "_kwargs", "_pool", "_used")
        super().__init__(pool, pool.maxconn, is_plain)
        self.driver = sys.modules["psycopg2"]
        if is_plain:  # The first connection is a borrowed one.
            self._known = with_service(self._given())

    def is_full(self) -> bool:
        return bool(len(self.origin._used) >= self.origin.maxconn)

    def identity(self) -> Identity:
        pool = self.origin
        settings = (pool._args, pool._kwargs.get("dsn"), pool._kwargs.get("user"))
        return Identity(settings, self._newest_user((*pool._pool, *pool._used.values())))

    def borrow(self) -> Handle:
        # The call has to time out first, because only its error names the pool.
        db = self._get(clock() + timeouts.CONNECT_TIMEOUT + 1)
        return db, lambda is_reusable: self.origin.putconn(db, close=not is_reusable)

    def _get(self, until: float) -> Any:
        """Waits for a free connection, which this pool does not do itself."""
        while True:
            try:
                return self.origin.getconn()
            except sys.modules["psycopg2.pool"].PoolError:
                if self.origin.closed or clock() >= until:
                    raise
            time.sleep(timeouts.POOL_POLL_INTERVAL)

    def _connect(self, timeout: int, any_host: bool) -> Any:
        options = self._defaults(self._given(), timeout, any_host) | self.origin._kwargs
        return self.driver.connect(*self.origin._args, **options)

    def _given(self) -> dict[str, Any]:
        arguments, options = self.origin._args, self.origin._kwargs
        return parse((arguments[0] if arguments else options.get("dsn")) or "") | dict(options)


class _Engine(_Pool):
    """A SQLAlchemy Engine."""

    passes_refusals = True

    def __init__(self, engine: Any) -> None:
        pools = sys.modules["sqlalchemy.pool"]
        if engine.dialect.is_async or not engine.dialect.driver.startswith("psycopg"):
            raise TypeError("Leases needs an engine from create_engine(), with psycopg or psycopg2")
        if not isinstance(engine.pool, (pools.QueuePool, pools.NullPool)):
            raise TypeError(
                "Leases needs an SQLAlchemy engine with poolclass=QueuePool or NullPool"
            )
        size = (engine.pool.size() or math.inf) if isinstance(engine.pool, pools.QueuePool) else 0
        super().__init__(engine, size, can_connect=True)
        self.driver = engine.dialect.dbapi
        self._given: Mapping[str, Any] | None = None  # A custom creator has no readable settings.
        with suppress(AttributeError, KeyError, TypeError, ValueError):
            self._given = given = inspect.getclosurevars(engine.pool._creator).nonlocals["cparams"]
            self._known = with_service(given)

    def seeks_primary(self) -> bool:
        return self._given is not None and super().seeks_primary()

    def capacity(self) -> float:
        overflow = getattr(self.origin.pool, "_max_overflow", 0)
        return math.inf if overflow < 0 else self.pool_size + overflow

    def count_open(self) -> int:
        pool = self.origin.pool
        return int(pool.checkedin() + pool.checkedout()) if self.pool_size else 0

    def is_full(self) -> bool:
        return self.pool_size > 0 and self.origin.pool.checkedout() >= self.capacity()

    def is_empty(self) -> bool:
        return not self.count_open()

    def identity(self) -> Identity:
        pool = self.origin.pool  # dispose() replaces the pool.
        records = tuple(getattr(getattr(pool, "_pool", None), "queue", ()))
        return Identity(pool, self._newest_user(each.dbapi_connection for each in records))

    def borrow(self) -> Handle:
        _borrowed_engines.add(self.origin)
        proxy = self.origin.raw_connection()
        return proxy.driver_connection, lambda reuse: proxy.close() if reuse else proxy.invalidate()

    def _connect(self, timeout: int, any_host: bool) -> Any:
        # The first connection initializes the dialect. Only the engine's own pool keeps the
        # application's threads from using the dialect meanwhile.
        until = clock() + timeout
        while self._is_new() and self.is_full() and clock() < until:
            time.sleep(timeouts.ENGINE_POLL_INTERVAL)
        pool, seeks_primary = self.origin.pool, self.seeks_primary() and not any_host
        if self._is_new():
            db = _detached(pool)
            if not seeks_primary:
                return db
            db.close()
        pool = pool.recreate()  # A recreated pool has the same hooks.
        if seeks_primary:
            pool._creator = self._connect_to_primary
        return _detached(pool)

    def _connect_to_primary(self, record: Any) -> Any:
        """Connects as the engine does, which offers no way to add a setting to one connection."""
        dialect = self.origin.dialect
        arguments = list(dialect.create_connect_args(self.origin.url)[0])
        options = choice_of_host(self._known) | dict(self._given or {})
        for hook in dialect.dispatch.do_connect:
            if (db := hook(dialect, record, arguments, options)) is not None:
                return db
        return dialect.connect(*arguments, **options)

    def _is_new(self) -> bool:
        return not getattr(self.origin.dialect, "server_version_info", None)


def _detached(pool: Any) -> Any:
    """Takes a driver's connection out of a SQLAlchemy pool for good."""
    proxy = pool.connect()
    db = proxy.driver_connection
    proxy.detach()
    return db


def source_for(origin: Any) -> Source:
    """Raises TypeError for an unknown origin, and the driver's error for an invalid string."""
    if isinstance(origin, str):
        return Dsn(origin)
    # Reading an attribute of Django's proxy would load the settings, which may not exist yet.
    if type(origin).__module__.startswith("django.") or hasattr(origin, "settings_dict"):
        return Django(origin)
    if hasattr(origin, "render_as_string"):  # This is a SQLAlchemy URL.
        return Dsn(origin)
    if hasattr(origin, "raw_connection"):
        return _Engine(origin)
    if hasattr(origin, "maxconn"):
        return _Psycopg2Pool(origin)
    if hasattr(origin, "getconn"):
        is_async = inspect.iscoroutinefunction(origin.getconn)
        return _AsyncPool(origin) if is_async else _PsycopgPool(origin)
    if callable(origin) and not inspect.iscoroutinefunction(origin):
        return Function(origin)
    raise TypeError(
        "Leases needs a connection string, a psycopg pool, an engine, django.db.connection,"
        f" or a synchronous function that connects, not {type(origin).__name__}"
    )

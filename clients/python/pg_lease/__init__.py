"""Distributed leases in PostgreSQL. For asyncio, use `pg_lease.aio`.

Create one `Leases` object for your program, and use `with leases.acquire(name):` or
`leases.run(name, callback)`. The library renews the lease in the background while your code runs,
and tells your code to stop before the lease can expire. `leases.schedule` runs a periodic job.

Warnings go to the logger `pg_lease`. `pg_lease.testing` has helpers for your tests.

Connecting:
    - With several hosts, a connect function or pool subclass needs target_session_attrs=read-write,
      and an engine needs connect_timeout=3. To keep the library from preferring the primary, put
      target_session_attrs=any in the connection string, because it cannot see a service file.
    - In a URL, write a space as %20.
    - For slow connections, raise connect_timeout, or PGCONNECT_TIMEOUT if you pass a function. A
      timeout raises an error that is both an `Error` and the driver's OperationalError.
    - If an SQLAlchemy `checkout` listener reads a context variable, every call with the engine
      raises LookupError. Pass `engine.url`, which omits your `connect_args`.
    - With SQLAlchemy's NullPool and `creator=pool.getconn`, pass the underlying pool, which the
      library would otherwise drain.

Processes and threads:
    - The end of any `with lease:` releases the lease, even inside another block or the callback of
      `run`. Sharing or reusing a lease in several blocks raises `Error`.
    - After fork(), a child has neither leases nor connections, but can acquire its own. If the
      library has borrowed from an SQLAlchemy engine, that engine's pool is empty in the child.
    - sys.exit(0) inside a job records a failure, because a signal handler may have called it.
    - In a process pool, a driver error that is also `Lost` reaches the parent only as the driver's
      error, so catch `Lost` in the worker.
    - A lease that is garbage-collected is released with a warning. At exit, a daemon thread that
      holds a lease gets a second to stop, after which the lease is left to expire.
    - Renewals pause while C code holds the GIL, as psycopg[c] does during a DNS lookup. Use
      hostaddr to avoid that.
    - With gevent, psycopg2 needs psycogreen. Without it, waiters poll, and an unresponsive server
      blocks the whole process. Do not fork while holding or awaiting a lease.
    - The deadlock warning appears only if the same thread or task holds one lease and waits for
      another. That includes asyncio.wait_for, but not gather.
"""

from ._errors import Error, Lost, NotAcquired
from ._events import Event
from ._lease import Connection, Lease
from ._leases import Leases
from ._tenure import Names
from ._timeouts import Seconds

__all__ = [
    "Connection",
    "Error",
    "Event",
    "Lease",
    "Leases",
    "Lost",
    "Names",
    "NotAcquired",
    "Seconds",
]

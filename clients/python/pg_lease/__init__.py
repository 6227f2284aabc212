"""Distributed leases in PostgreSQL. For asyncio, use `pg_lease.aio`.

Create one `Leases` object for your program, and use `with leases.acquire(name):` or
`leases.run(name, callback)`. The library renews the lease in the background while your code runs,
and tells your code to stop before the lease can expire.

Warnings go to the logger `pg_lease`. `pg_lease.testing` has helpers for your tests.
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

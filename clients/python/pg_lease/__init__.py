"""Distributed leases in PostgreSQL, for threads. `pg_lease.aio` is for asyncio.

The library renews a lease while the work runs, and tells the work to stop before the lease expires.
Its messages go to the logger `pg_lease`. `pg_lease.testing` helps to test applications.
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

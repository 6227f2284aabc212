"""Gets connections from what the application has, unless that is a pool.

Invariant: each connection comes with the function that ends its use, also if it is broken.
"""

import ctypes
import os
import re
from collections.abc import Callable
from typing import Any

from ._drivers import libpq_of
from ._errors import is_of_database
from ._settings import defaults, driver, make_dsn, parse

PATIENCE = 9  # for a connection; a function or a pool may have no limit of its own

_REFUSAL = re.compile("authentication failed|no password|pg_hba|not permitted|does not exist")

# A connection, and a function that ends its use. The argument tells whether it is still good.
Loan = tuple[Any, Callable[[bool], object]]


class Source:
    """A function that connects, and the base of the other sources."""

    connects = True  # it opens connections for the library alone
    lends = False  # it has connections that the application uses, too
    pool_size: float = 0
    needs_loop = False

    def __init__(self, origin: Any) -> None:
        self.origin = origin

    def note_caller(self) -> None:
        """Runs in the caller's thread, before each call of the library."""

    def patience(self, timeout: int) -> float:
        """Returns how long a call waits for a connection."""
        return PATIENCE

    def connect(self, timeout: int) -> Loan:
        db = self._connect(timeout)
        return db, lambda _: db.close()

    def borrow(self) -> Loan:
        raise NotImplementedError

    def is_refusal(self, error: Exception) -> bool:
        """Returns whether a connection has failed because of the configuration."""
        is_outage = isinstance(error, OSError) or is_of_database(error)
        return not is_outage or bool(_REFUSAL.search(str(error)))

    def _connect(self, timeout: int) -> Any:
        return self.origin()


class Dsn(Source):
    def __init__(self, dsn: str) -> None:
        super().__init__(dsn)
        self._given = parse(dsn)

    def patience(self, timeout: int) -> float:
        """Leaves libpq the time to try each host."""
        hosts = self._given.get("hostaddr") or self._given.get("host") or os.getenv("PGHOST", "")
        each = self._given.get("connect_timeout") or os.getenv("PGCONNECT_TIMEOUT", "")
        return max(PATIENCE, (hosts.count(",") + 1) * (int(each) if each.isdigit() else timeout))

    def is_refusal(self, error: Exception) -> bool:
        """Connects once more, and returns whether the role, its password or the database is wrong.

        The drivers do not tell. libpq has the SQLSTATE in messages of this verbosity only.
        """
        libpq = libpq_of(driver)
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

    def _connect(self, timeout: int) -> Any:
        return driver.connect(self._complete(timeout))

    def _complete(self, timeout: int) -> str:
        # UTF8 has each character that the name of a lease may have.
        settings = self._given | {"client_encoding": "UTF8"}
        return str(make_dsn(**defaults(settings, timeout), **settings))


class Django(Source):
    """Connects with the current settings of Django, which name another database during tests."""

    def _connect(self, timeout: int) -> Any:
        wrapper = self.origin.copy()
        options = wrapper.settings_dict["OPTIONS"]
        options.pop("pool", None)
        options.update(defaults(options, timeout))
        wrapper.connect()
        return wrapper.connection

"""One connection of the library, which one thread uses at a time.

Invariant: no statement outlasts its limit, because the clock then shuts the socket down.
"""

import math
import socket
import threading
from contextlib import suppress

from ._clock import Clock
from ._drivers import Arguments, driver_for, is_ready
from ._errors import Error, Unanswered, is_of_database, one_line, sqlstate
from ._sources import Loan
from ._statements import FIND_SCHEMA
from ._times import clock
from ._workers import Workers

_CANCEL_TIME = 2  # for the answer to a statement that is given up
# The server is a standby now, or the functions have moved.
_OUTDATED = ("25006", "42883", "3F000")


def copy_of_socket(descriptor: int) -> socket.socket:
    """Returns a socket that is safe to shut down after the driver has closed its own."""
    return socket.fromfd(descriptor, socket.AF_UNIX, socket.SOCK_STREAM)


def cut(copy: socket.socket) -> None:
    """Ends a connection and each wait for it, even if the server does not answer."""
    with suppress(OSError):  # it has ended already
        copy.shutdown(socket.SHUT_RDWR)


class Session:
    def __init__(self, loan: Loan, alarms: Clock, threads: Workers) -> None:
        self._db, self._end = loan
        try:
            self.driver = driver_for(self._db)
            self._socket = copy_of_socket(self._db.fileno())
        except Exception:
            with suppress(Exception):
                self._end(False)
            raise
        self.schema = ""  # of the functions, quoted
        self.is_1_2 = False  # or a later version
        self.is_good = True  # for another user
        self.is_outdated = False  # and so are probably all connections to that server
        self.idle_since = 0.0
        self._clock = alarms
        self._threads = threads
        self._lock = threading.Lock()  # keeps a cut or a cancel from hitting the next user
        self._until: float | None = None  # limit of the current statement
        self._is_cut = False

    @property
    def has_ended(self) -> bool:
        """The server sends something between two statements when it ends the connection."""
        return is_ready(self._socket.fileno(), is_waiting=False)

    def keep_alive(self) -> None:
        """Notices a vanished server within a minute, unless the application has set a time."""
        with suppress(OSError, AttributeError):  # not TCP, or a system without these options
            if self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) >= 7200:
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 30)
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 10)
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)

    def find_schema(self, until: float) -> None:
        answer = self.ask(FIND_SCHEMA, {}, until)
        if not answer:
            why = "run CREATE EXTENSION lease, or the script lease-hosted.sql"
            raise Error(f"the database has no leases: {why}", "42704")
        new_functions, _, self.schema = answer.partition(" ")
        self.is_1_2 = new_functions == "2"

    def ask(self, statement: str, arguments: Arguments, until: float) -> str | None:
        """Returns the first value of the answer. Raises Unanswered if there is none in time."""
        sent = clock()
        try:
            self._until = until
            self._clock.set(self._cut_if_late, until)
            return self.driver.ask(statement, self.schema, arguments)
        except BaseException as error:
            self._note_failure(error, sent)
            raise
        finally:
            with self._lock:
                self._until = None
                self._clock.clear(self._cut_if_late)

    def hurry(self, until: float) -> None:
        """Shortens the limit of the current statement, from any thread."""
        with self._lock:
            if self._until is not None and until < self._until:
                self._until = until
                self._clock.set(self._cut_if_late, until)

    def cancel(self) -> None:
        """Asks the server to end the current statement, from any thread."""
        with self._lock:
            if self._until is None:
                return
            self.is_good = False  # the request may arrive late
        self.hurry(clock() + _CANCEL_TIME)
        self._threads.submit(self.driver.cancel)

    def close(self) -> None:
        """Ends the connection, or gives it back to its pool."""
        self._socket.close()
        with suppress(Exception):  # the application has closed its pool
            if self.is_good:
                self.driver.restore()
            self._end(self.is_good)

    def _note_failure(self, error: BaseException, sent: float) -> None:
        """Raises Unanswered if the connection has ended."""
        if not is_of_database(error) and self._db.info.transaction_status:
            # A signal handler has raised. A release before the answer would miss a late grant.
            self.cancel()
            with suppress(self._db.Error):
                self.driver.drain()
            return
        state = sqlstate(error)
        is_over = self._is_cut or self._db.closed or state.startswith(("57P", "08"))
        if is_over or state in _OUTDATED:
            self.is_good, self.is_outdated = False, True
        if self._is_cut:
            self._threads.submit(self.driver.cancel)  # the statement may still wait for a lock
            raise Unanswered(f"no answer in time, after {clock() - sent:.1f} s") from None
        if is_over:
            raise Unanswered(one_line(error), state) from error

    def _cut_if_late(self) -> None:
        with self._lock:
            if clock() >= (self._until or math.inf):
                self.is_good, self._is_cut = False, True
                cut(self._socket)

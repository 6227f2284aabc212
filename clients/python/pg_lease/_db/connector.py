"""Turns a source's connections into sessions, and notices when the source switches roles.

Invariant: a failure to connect is raised as Unconnected, and can be retried, unless the very first
connection is refused because of the configuration.
"""

import math
from contextlib import suppress

from .. import _timeouts as timeouts
from .._clock import clock
from .._errors import Unanswered, Unconnected, is_db_error, mark_as_timeout, one_line, sqlstate
from .._process import Process
from .policy import Policy, Route
from .session import Server, Session
from .settings import redacted
from .sources import CONSTANT_IDENTITY, Identity, Source


class Connector:
    """Opens sessions. Several workers call it at once, without a lock."""

    def __init__(self, source: Source, policy: Policy, process: Process) -> None:
        self.blocks_process = False  # This is copied from the driver of the latest session.
        self.driver = source.driver  # So is this module, which a function may have chosen.
        self._source = source
        self._policy = policy
        self._process = process
        self._server_of_pool = Server()  # Borrowed sessions share this, which saves a query each.
        self._pool_suspect_until = 0.0
        # This is the source's identity at the first successful connection.
        self._first: Identity | None = None
        self._user = ""  # The first successful connection had this user.

    def open(self, route: Route, timeout: int, is_optional: bool = False) -> Session:
        """Connects or borrows. It blocks in the driver or the pool, which nothing can interrupt.

        The failure of an optional connection does not change the policy.
        """
        try:
            session = self._connect(route, timeout)
            self._inspect(session, timeout)
        except Exception:
            if route == Route.CONNECT and not is_optional:
                self._policy.note_failed_connect()
            raise
        return session

    def has_changed(self) -> bool:
        """Returns whether the application's connections may have another user than ours."""
        first = self._first
        if not first or not self._source.can_connect:
            return False
        settings, user = self._source.identity()
        return settings != first.settings or user not in (first.user, self._user)

    def is_temporary(self) -> bool:
        """Returns whether the application has left its database, or may drop it soon."""
        return self._source.is_temporary() or self.has_changed()

    def suspect_pool(self) -> None:
        """Requires each borrowed connection to respond before it is used, for a minute.

        After a failover, all idle connections of the pool can hang, and a renewal has time to try
        only one or two. A new connection that works proves nothing about them.
        """
        self._server_of_pool = Server()
        self._pool_suspect_until = clock() + timeouts.SUSPECT_WINDOW

    def timeout_error(self) -> Unconnected:
        """Returns the error for a connect that takes longer than its caller waits."""
        driver = self._source.driver
        kind = getattr(driver.errors, "ConnectionTimeout", driver.OperationalError)
        error = Unconnected(f"could not connect in time{self._advice()}")
        error.__cause__ = mark_as_timeout(kind(str(error)))
        return error

    def _advice(self) -> str:
        return f" (raise {self._source.timeout_setting} to allow more time)"

    def _connect(self, route: Route, timeout: int) -> Session:
        began, source, identity = clock(), self._source, CONSTANT_IDENTITY
        try:
            identity = source.identity() if source.can_connect else identity
            handle = source.borrow() if route == Route.BORROW else source.connect(timeout)
            session = Session(handle, route == Route.BORROW, self._process)
        except Exception as error:
            is_prompt = clock() - began < timeouts.MAX_REFUSAL_DELAY
            if not self._first and is_prompt and source.is_refusal(error):
                raise
            has_searched = route == Route.CONNECT and is_db_error(error) and source.seeks_primary()
            if not (has_searched and (writable := self._connect_to_any_host(timeout))):
                raise self._unconnected(error) from error
            session = writable
        if not self._first:
            self._user, self._first = session.user, identity
        self.blocks_process, self.driver = session.driver.blocks_process, session.driver.module
        return session

    def _connect_to_any_host(self, timeout: int) -> Session | None:
        """Returns a session that can write, although no host has claimed to be the primary.

        Pgpool reports the state of its first server, and a role can be read-only until a hook of
        the pool has run. A dead host gets less time now, because it has already had its timeout.
        """
        session = None
        with suppress(Exception):  # The first error explains more.
            handle = self._source.connect(max(timeout // 2, 2), any_host=True)
            session = Session(handle, False, self._process)
            if session.is_writable(clock() + timeout):
                return session
        if session:
            session.close()
        return None

    def _unconnected(self, error: Exception) -> Unconnected:
        # The caller receives the driver's error, so it gets the advice.
        if "timeout expired" in str(error):
            error.args = (str(error).strip() + self._advice(),)
            mark_as_timeout(error)
        message, state = one_line(error), sqlstate(error)
        # The message is logged, and the library cannot validate the string of a function.
        is_invalid_dsn = type(error).__name__ == "ProgrammingError" and not state
        return Unconnected(redacted(message) if is_invalid_dsn else message, state)

    def _inspect(self, session: Session, timeout: int) -> None:
        is_suspect = session.is_borrowed and clock() < self._pool_suspect_until
        until = clock() + min(timeouts.CONNECT_TIMEOUT, timeout if is_suspect else math.inf)
        try:
            may_be_standby = session.is_borrowed and self._source.seeks_primary()
            if may_be_standby and session.is_on_standby(until):
                raise Unconnected("the pool's connection leads to a standby")
            if session.is_borrowed and not is_suspect:
                session.server = self._server_of_pool
            if not session.server.schema:
                session.find_schema(until)
                self._server_of_pool = session.server
            self._policy.inspect(session, until)
        except Exception as error:
            session.close()
            # No call of the application was sent, so nothing is in doubt.
            if isinstance(error, Unanswered):
                raise Unconnected(str(error), error.sqlstate) from error.__cause__
            raise

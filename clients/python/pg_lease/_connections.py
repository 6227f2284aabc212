"""Opens connections, and keeps the idle ones for the calls, the waits and the renewer.

Invariant: while a lease is held, one connection is reserved for the renewer. That is the connection
of the grant, so one lease needs one connection, and a full server or pool costs no lease.
"""

import threading
from collections.abc import Callable
from typing import TypeVar

from ._clock import Clock, Latch
from ._errors import Unconnected, one_line, sqlstate
from ._session import Session
from ._sources import Source
from ._times import Times, clock
from ._workers import Workers

T = TypeVar("T")

_IDLE_TIME = 60


class Connections:
    def __init__(self, source: Source, alarms: Clock, threads: Workers, most_idle: int) -> None:
        self.blocks_process = False  # see the driver
        self.is_reserving = False
        self._source = source
        self._clock = alarms
        self._threads = threads
        self._most_idle = 0 if source.pool_size else most_idle
        self._lock = threading.Lock()
        self._idle: list[Session] = []  # the one that was used last is at the end
        self._reserved: Session | None = None
        self._is_renewing = False
        self._was_reached = False  # a connection has succeeded
        self._server_of_pool = ("", False)  # schema and version, to ask only once
        self._close_unused()

    def use(self, job: Callable[[Session], T], times: Times, until: float, spare: int = 0) -> T:
        """Runs a job with a connection. Raises Unconnected if there is none by that time.

        spare: So many idle connections are left for other jobs.
        """
        session = self._take(times, until, spare)
        try:
            if not session.schema:
                self._prepare(session, min(until, clock() + times.answer))
            return job(session)
        finally:
            self._give_back(session)

    def use_reserved(self, job: Callable[[Session], T], times: Times, until: float) -> T:
        with self._lock:
            session, self._reserved, self._is_renewing = self._reserved, None, True
        try:
            if session and not self._is_alive(session):
                session = None
            session = session or self._take(times, until, 0)
            self._prepare(session, clock() + times.silence)
            return job(session)
        finally:
            self._is_renewing = False
            if session:
                self._give_back(session)

    def free_reserved(self) -> None:
        with self._lock:
            if self.is_reserving or not self._reserved:
                return
            session, self._reserved = self._reserved, None
        self._give_back(session)

    def close(self) -> None:
        """Closes the idle connections, and the others when they come back."""
        self._most_idle = 0
        self._close_idle(lambda _: True)

    def _prepare(self, session: Session, until: float) -> None:
        if not session.schema and self._source.pool_size:
            session.schema, session.is_1_2 = self._server_of_pool
        if not session.schema:
            session.find_schema(until)
            self._server_of_pool = session.schema, session.is_1_2
            self.blocks_process = session.driver.blocks_process

    def _take(self, times: Times, until: float, spare: int) -> Session:
        while True:
            with self._lock:
                session = self._idle.pop() if len(self._idle) > spare else None
            if not session:
                until = min(until, clock() + self._source.patience)
                session = self._open_in_thread(times.connect, until)
                if not self._source.pool_size:
                    return session
            if self._is_alive(session):
                return session

    def _is_alive(self, session: Session) -> bool:
        """Closes a connection that has ended."""
        if session.has_ended:
            session.is_good = False
            session.close()
        return session.is_good

    def _open_in_thread(self, timeout: int, until: float) -> Session:
        """Connects in another thread, because nothing can end that call of a driver or pool."""
        results: list[Session | Exception] = []
        done = Latch()

        def work() -> None:
            try:
                results.append(self._open(timeout))
            except Exception as error:
                results.append(error)
            done.set()

        def keep_late_session() -> None:
            if results and isinstance(results[0], Session):
                self._give_back(results[0])

        try:
            self._threads.submit(work)
            if not done.wait(until):
                raise Unconnected("no connection in time")
            result = results.pop()
        finally:
            done.then(keep_late_session)
        if isinstance(result, Exception):
            raise result
        return result

    def _open(self, timeout: int) -> Session:
        """If the first connection is refused for good, the error comes through as it is."""
        began = clock()
        try:
            session = Session(self._source.open(timeout), self._clock, self._threads)
        except Exception as error:
            # A server that refuses a connection answers at once.
            if not self._was_reached and clock() - began < 1 and self._source.is_refusal(error):
                raise
            raise Unconnected(one_line(error), sqlstate(error)) from error
        self._was_reached = True
        return session

    def _give_back(self, session: Session) -> None:
        if session.is_good:
            with self._lock:
                if self.is_reserving and not self._reserved and not self._is_renewing:
                    self._reserved = session
                    return
                if len(self._idle) < self._most_idle:
                    session.idle_since = clock()
                    self._idle.append(session)
                    return
        session.close()
        if session.is_outdated:
            self._server_of_pool = ("", False)
            self._close_idle(lambda _: True)

    def _close_unused(self) -> None:
        def is_unused(session: Session) -> bool:
            return session is not self._idle[-1] and session.idle_since < clock() - _IDLE_TIME

        if len(self._idle) > 1:
            self._threads.submit(lambda: self._close_idle(is_unused))
        self._clock.set(self._close_unused, clock() + _IDLE_TIME / 4)

    def _close_idle(self, is_meant: Callable[[Session], bool]) -> None:
        with self._lock:
            sessions = [session for session in self._idle if is_meant(session)]
            self._idle = [session for session in self._idle if session not in sessions]
        for session in sessions:
            session.close()

"""Opens connections, and keeps the idle ones for the renewer, the calls and the waits.

Invariant: while a lease is held, the last idle connection is left to the renewer. That is the
connection of the grant, so one lease needs one connection, and a full server costs no lease.
In a shortage, calls share that connection with the renewer, and waits give theirs up.
"""

import math
import threading
import weakref
from collections.abc import Callable, Sized
from enum import Enum, IntEnum, auto

from ._clock import Clock, Latch
from ._errors import Unanswered, Unconnected, one_line, sqlstate
from ._session import Server, Session
from ._sources import Source
from ._times import Times, clock
from ._workers import Workers

_IDLE_TIME = 60
_IDLE_TIME_BESIDE_POOL = 2  # without a lease; DROP DATABASE waits five seconds for a session
_MOMENT = 0.1  # a pool that takes longer has no free connection
_SHORTAGE_TIME = 1


class Purpose(IntEnum):
    """The user of a connection, in the order of urgency."""

    RENEWAL = 0
    CALL = 1
    WAIT = 2


class Way(Enum):
    CONNECT = auto()
    BORROW = auto()


class _Request:
    def __init__(self, purpose: Purpose, times: Times) -> None:
        self.purpose = purpose
        self.times = times
        self.session: Session | None = None
        self.changed = Latch()
        self.errors: dict[Way, Exception] = {}
        self.not_before = dict.fromkeys(Way, 0.0)


class Connections:
    def __init__(
        self,
        source: Source,
        tenures: Sized,
        most_idle: int,
        alarms: Clock,
        timer: Clock,
        threads: Workers,
    ) -> None:
        """tenures: The leases that are held or awaited. They keep one borrowed connection."""
        self.blocks_process = False  # see the driver
        self.is_reserving = False  # the renewer has leases
        self._source = source
        self._tenures = tenures
        self._most_idle = most_idle
        self._clock = alarms
        self._timer = timer
        self._threads = threads
        self._lock = threading.Lock()
        self._open: weakref.WeakSet[Session] = weakref.WeakSet()
        self._idle: list[Session] = []  # the one that was used last is at the end
        self._renewing: set[Session] = set()
        self._waiting: dict[Session, None] = {}  # the oldest first
        self._requests: list[_Request] = []
        self._attempts: dict[Way, list[float]] = {way: [] for way in Way}  # when they began
        self._shortage_until = 0.0
        self._trouble: Exception | None = None  # of the last attempt
        self._was_reached = False  # a connection has succeeded
        self._server_of_pool = Server()  # to ask only once
        self._close_unused()

    def take_own(self) -> Session | None:
        """Takes an idle connection for a call in the caller's thread.

        A signal handler there can drop the connection, which would cost a pool its place.
        """
        with self._lock:
            is_own = self._idle and not self._idle[-1].is_borrowed
            session = self._lend(Purpose.CALL) if is_own else None
        return session if session and self._is_alive(session) else None

    def take(self, purpose: Purpose, times: Times, until: float = math.inf) -> Session:
        """Raises Unconnected if there is no connection by that time, or within ten seconds."""
        with self._lock:
            session = self._lend(purpose)
        if session and self._is_alive(session):
            return session
        until = min(until, clock() + self.patience(times))
        while True:
            request = _Request(purpose, times)
            with self._lock:
                self._requests.append(request)
                self._distribute()
            try:
                self._supply(request, until)
            except Exception:
                with self._lock:
                    if not request.session:
                        self._requests.remove(request)
                        raise
            if request.session and self._is_alive(request.session):
                return request.session

    def give_back(self, session: Session) -> None:
        with self._lock:
            self._renewing.discard(session)
            self._waiting.pop(session, None)
            if session.is_good:
                session.idle_since = clock()
                self._idle.append(session)
                if self._requests:
                    self._distribute()
                room = min(len(self._tenures), 1) if session.is_borrowed else self._most_idle
                if len(self._idle) <= room or session not in self._idle:
                    return
                self._idle.remove(session)
        self._close(session)
        if session.is_outdated:
            self._server_of_pool = Server()
            self.close_idle()

    def is_needed_by_renewer(self) -> bool:
        """Returns whether a call has taken the connection that was left to the renewer."""
        return len(self._idle) < self._reserved()

    def patience(self, times: Times) -> float:
        return self._source.patience(times.connect)

    def excuse(self) -> Exception:
        """Returns the error for a call that has got no connection in time."""
        trouble = self._trouble
        if self._attempts[Way.BORROW] and (not trouble or isinstance(trouble, Unconnected)):
            why = "the pool has no free connection"
            return Unconnected(f"{why}, and a new one has failed: {trouble}" if trouble else why)
        if self._attempts[Way.CONNECT]:
            return trouble or Unconnected("no connection in time: the server does not answer")
        return trouble or Unconnected("no connection in time: other calls occupy all of them")

    def close_idle(self) -> None:
        """Closes the idle connections, except that of the renewer."""
        self._close_idle(lambda: self._idle[: len(self._idle) - self._reserved()])

    def end_loans(self) -> None:
        """Gives an idle connection back to its pool, if no lease needs it."""
        if self._source.lends and not self._tenures:
            self._close_idle(lambda: [each for each in self._idle if each.is_borrowed])

    def close(self) -> None:
        """Closes the idle connections, and the others when they come back."""
        self._most_idle = 0
        self._close_idle(self._idle.copy)

    def _reserved(self) -> int:
        return self.is_reserving and not self._renewing

    def _lend(self, purpose: Purpose) -> Session | None:
        """Takes an idle connection that no more urgent user needs. The caller has the lock."""
        if purpose == Purpose.RENEWAL:
            spare: float = 0
        elif clock() < self._shortage_until:
            spare = 0 if purpose == Purpose.CALL else math.inf
        else:  # many waits can fill the server, so all but the first leave one for releases
            spare = self._reserved() or (purpose == Purpose.WAIT and bool(self._waiting))
        if len(self._idle) <= spare:
            return None
        session = self._idle.pop()
        if purpose == Purpose.RENEWAL:
            self._renewing.add(session)
        elif purpose == Purpose.WAIT:
            self._waiting[session] = None
        return session

    def _distribute(self) -> None:
        """Passes idle connections to the requests. The caller has the lock."""
        for request in sorted(self._requests, key=lambda request: request.purpose):
            request.session = self._lend(request.purpose)
            if request.session:
                self._requests.remove(request)
                request.changed.set()

    def _supply(self, request: _Request, until: float) -> None:
        """Starts attempts until the request has a connection, from them or from another user."""
        began, source, errors = clock(), self._source, request.errors
        is_wait = request.purpose == Purpose.WAIT
        ways = [Way.CONNECT] * source.connects + [Way.BORROW] * source.lends
        while True:
            request.changed = Latch()
            if request.session:
                return
            is_short = bool(errors) or (not source.connects and clock() >= began + _MOMENT)
            if is_wait and (is_short or clock() < self._shortage_until):
                raise errors.get(ways[0]) or Unconnected("no connection is free, so it is polled")
            if len(errors) == len(ways) and not self._open:
                raise errors[ways[0]]
            if clock() >= until:
                raise self.excuse()
            if is_short and self._share(request):
                return
            for way in ways if is_short else ways[:1]:
                self._attempt(request, way)
            request.changed.wait(min(until, clock() + _MOMENT))

    def _share(self, request: _Request) -> bool:
        """Returns whether the request has got the renewer's connection. Else ends a wait."""
        with self._lock:
            self._shortage_until = clock() + _SHORTAGE_TIME
            self._distribute()
            if not request.session and self._waiting:
                next(reversed(self._waiting)).cancel()
        return bool(request.session)

    def _attempt(self, request: _Request, way: Way) -> None:
        """Connects in another thread, because nothing can end that call of a driver or pool."""

        def work() -> None:
            try:
                session = self._connect(way == Way.BORROW, request.times)
            except Exception as error:
                self._trouble = request.errors[way] = error
                request.not_before[way] = clock() + 2 * _MOMENT
            else:
                self._trouble = None
                self.give_back(session)
            with self._lock:
                attempts.remove(now)
            request.changed.set()

        attempts, now = self._attempts[way], clock()
        with self._lock:
            recent = sum(began > now - request.times.connect for began in attempts)
            if recent >= len(self._requests) or now < request.not_before[way]:
                return
            attempts.append(now)
        self._threads.submit(work)

    def _connect(self, borrows: bool, times: Times) -> Session:
        """If the first connection is refused for good, the error comes through as it is."""
        began, source = clock(), self._source
        try:
            loan = source.borrow() if borrows else source.connect(times.connect)
            session = Session(loan, borrows, self._clock, self._threads)
        except Exception as error:
            # A server that refuses a connection answers at once.
            if not self._was_reached and clock() - began < 1 and source.is_refusal(error):
                raise
            raise Unconnected(one_line(error), sqlstate(error)) from error
        self._was_reached = True
        self.blocks_process = session.driver.blocks_process
        try:
            if borrows:
                session.server = self._server_of_pool
            if not session.server.schema:
                session.find_schema(clock() + max(times.answer, times.connect))
                self._server_of_pool = session.server
        except Exception as error:
            session.close()
            if isinstance(error, Unanswered):  # but no call is in doubt
                raise Unconnected(str(error), error.sqlstate) from error.__cause__
            raise
        with self._lock:
            self._open.add(session)
        return session

    def _is_alive(self, session: Session) -> bool:
        """Closes a connection that has ended."""
        has_just_answered = not session.is_borrowed and clock() < session.idle_since + 0.001
        if not has_just_answered and session.has_ended:
            session.is_good = False
            self.give_back(session)
        return session.is_good

    def _close_unused(self) -> None:
        is_brief = self._source.pool_size and not self._tenures
        before = clock() - (_IDLE_TIME_BESIDE_POOL if is_brief else _IDLE_TIME)
        end = -1 if self._tenures else None
        self._close_idle(lambda: [each for each in self._idle[:end] if each.idle_since < before])
        self._timer.set(self._close_unused, clock() + 1)

    def _close_idle(self, choose: Callable[[], list[Session]]) -> None:
        with self._lock:
            sessions = choose()
            self._idle[:] = [session for session in self._idle if session not in sessions]
        for session in sessions:
            self._close(session)

    def _close(self, session: Session) -> None:
        with self._lock:
            self._open.discard(session)
        session.close()

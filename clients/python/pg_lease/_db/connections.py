"""Hands out connections to the renewer, calls and waiters, and keeps the idle ones.

Invariant: while a lease is held, the last idle connection is reserved for the renewer. It is the
one that acquired the lease, so one lease needs one connection, and a full server causes no loss. In
a shortage, calls share that connection with the renewer, and waiters give theirs up.

`check_out` first looks for an idle connection (`_take_idle`). For a new one, `Policy.first_route`
chooses between connecting and borrowing, and `_routes` adds the other if that is slow or fails.
"""

import math
import threading
import weakref
from collections.abc import Callable, Sized
from contextlib import suppress
from functools import partial
from typing import Literal, get_args

from .. import _timeouts as timeouts
from .._clock import Latch, clock
from .._errors import Unconnected
from .._process import Process
from .connector import Connector
from .policy import Policy, Route
from .session import Session
from .sources import Source

# These are the uses of a connection, in order of urgency. An Enum would be slow to look up.
Purpose = Literal["renewal", "call", "wait"]


class _Request:
    """A thread that is waiting for a connection, with the errors of its attempts so far."""

    def __init__(self, purpose: Purpose, timeout: int) -> None:
        self.purpose = purpose
        self.rank = get_args(Purpose).index(purpose)
        self.timeout = timeout
        self.began = clock()
        self.session: Session | None = None
        self.changed = Latch()
        self.errors: dict[Route, Exception] = {}
        self.not_before = dict.fromkeys(Route, 0.0)


class Connections:
    """The library's own small pool. It asks `Policy` whether to connect or to borrow.

    Any thread checks sessions out and in. Workers do the connecting, and the timer schedules the
    maintenance. `_lock` protects the collections of sessions, requests and attempts, and is never
    held while connecting or during a statement.
    """

    def __init__(self, source: Source, tenures: Sized, max_idle: int, process: Process) -> None:
        """`tenures` are the held or awaited leases. While any exist, one connection is kept."""
        self.is_reserving = False  # The renewer has leases, so it needs a reserved connection.
        self.is_retired = False  # A new connection would have another role than the leases.
        self.sleeping: set[object] = set()  # These tenures need no connection for now.
        self._source = source
        self._policy = Policy(source)
        self.connector = Connector(source, self._policy, process)
        self._tenures = tenures
        self._max_idle = max_idle
        self._process = process
        self._lock = threading.Lock()
        self._open: weakref.WeakSet[Session] = weakref.WeakSet()
        self._idle: list[Session] = []  # The most recently used session is at the end.
        self._renewing: set[Session] = set()
        self._waiting: dict[Session, None] = {}  # The sessions of waiters are ordered oldest first.
        self._requests: list[_Request] = []
        # These are the start times of the attempts in progress.
        self._attempts: dict[Route, list[float]] = {route: [] for route in Route}
        self._sharing_until = 0.0
        self._last_error: Exception | None = None  # The last attempt failed with this.
        self._next_replacement = 0.0
        self._is_counting = False
        self._maintained_at = clock()
        self._maintain()

    def has_spare(self) -> bool:
        """Returns whether an own connection is idle, in addition to the renewer's."""
        spare = self._idle[self._reserved() :]
        return bool(spare) and not spare[-1].is_borrowed

    def check_out_own(self, only_spare: bool) -> Session | None:
        """Checks out an idle own connection, for overlap or for a call in the caller's thread.

        It never returns a borrowed one, because a signal handler could make the pool lose it.
        With `only_spare`, it leaves the renewer's connection alone even in a shortage.
        """
        with self._lock:
            is_own = self._idle and not self._idle[-1].is_borrowed
            may_take = self.has_spare() if only_spare else is_own
            session = self._take_idle("call") if may_take else None
        return session if session and self._is_alive(session) else None

    def may_add_spare(self, limit: int) -> bool:
        """`limit` is how many connections the calls may have in addition to the renewer's."""
        with self._lock:
            count = len(self._open) - len(self._waiting) + sum(map(len, self._attempts.values()))
        is_ending = not self._max_idle or self.is_retired or self.connector.has_changed()
        is_shortage = self._policy.prefers_pool or clock() < self._sharing_until
        return count <= limit and not (is_ending or is_shortage or self.connector.blocks_process)

    def add_spare(self, user: str) -> bool:
        """Opens an idle connection. Returns false if it has another user, who could not renew."""
        session = self.connector.open(Route.CONNECT, timeouts.CONNECT_TIMEOUT, is_optional=True)
        if session.user != user:
            session.close()
            return False
        self._adopt(session)
        return True

    def check_out(self, purpose: Purpose, timeout: int, until: float = math.inf) -> Session:
        """Returns a connection, or raises Unconnected at `until` or after `total_timeout`.

        `timeout` is the driver's connect timeout, unless the application has set its own.
        """
        with self._lock:
            session = self._take_idle(purpose)
        if session and self._is_alive(session):
            return session
        began = clock()
        while True:
            request = _Request(purpose, timeout)
            with self._lock:
                self._requests.append(request)
                self._distribute()
            try:
                self._await_session(request, began, until)
            except Exception:
                with self._lock:
                    if not request.session:
                        self._requests.remove(request)
                        raise
            if request.session and self._is_alive(request.session):
                return request.session

    def check_in(self, session: Session) -> None:
        """Keeps a session as idle, or closes it if it is broken or the pool may need its slot."""
        is_contended = session.is_borrowed or self._policy.prefers_pool
        if is_contended and self._policy.has_choice:
            self._process.timer.ensure(self._watch_pool, clock() + timeouts.POOL_CHECK_INTERVAL)
        with self._lock:
            self._renewing.discard(session)
            self._waiting.pop(session, None)
            if session.is_reusable:
                session.idle_since = clock()
                self._idle.append(session)
                if self._requests:
                    self._distribute()
                max_idle = int(self._is_needed()) if is_contended else self._max_idle
                if len(self._idle) <= max_idle or session not in self._idle:
                    return
                self._idle.remove(session)
        self._close(session)
        if session.is_outdated:
            self.suspect_all()

    def is_needed_by_renewer(self) -> bool:
        """Returns whether a call has taken the connection that was left to the renewer."""
        return len(self._idle) < self._reserved()

    def count_waits(self) -> int:
        return len(self._waiting)

    def max_waits(self) -> float:
        """Waiters borrow what the pool can spare, and then connect as far as the limit allows."""
        return self._policy.pool_slots_for_waits() + self._policy.spare_slots()

    def total_timeout(self, timeout: int) -> float:
        return self._source.total_timeout(timeout)

    def timeout_error(self) -> Exception:
        """Returns the error for a call that got no connection in time."""
        error = self._last_error
        if self._attempts[Route.CONNECT] and not error:
            return self.connector.timeout_error()
        if self._attempts[Route.BORROW] and (not error or isinstance(error, Unconnected)):
            reason = "the pool has no free connection"
            return Unconnected(f"{reason}, and connecting failed: {error}" if error else reason)
        return error or Unconnected(
            "no connection became available in time: "
            'all are in use (raise the option "connections")'
        )

    def close_idle(self) -> None:
        """Closes the idle connections, except the one reserved for the renewer."""
        self._close_idle(lambda: self._idle[: len(self._idle) - self._reserved()])

    def suspect_all(self) -> None:
        """Handles a failure that all idle connections probably share, including the pool's."""
        self.connector.suspect_pool()
        self.close_idle()

    def return_borrowed(self) -> None:
        """Frees the idle connections that the pool may need, unless a lease needs them."""
        if self._source.can_borrow and not self._is_needed():
            close_own = self._policy.prefers_pool
            self._close_idle(lambda: [each for each in self._idle if close_own or each.is_borrowed])

    def catch_up(self) -> None:
        """Closes expired connections before a call, in case the process was frozen."""
        if clock() > self._maintained_at + timeouts.MISSED_SWEEP_DELAY:
            self._close_unused()

    def close(self) -> None:
        """Closes the idle connections now, and the others when they are checked in."""
        self._max_idle = 0
        self._close_idle(self._idle.copy)

    def _is_needed(self) -> bool:
        """Returns whether a lease needs a connection even at the expense of the pool."""
        return len(self._tenures) > len(self.sleeping)

    def _reserved(self) -> int:
        """Returns how many idle connections are left to the renewer, which is one or none."""
        return self.is_reserving and not self._renewing

    def _take_idle(self, purpose: Purpose) -> Session | None:
        """Takes an idle connection unless a more urgent user needs it.

        The caller holds the lock.
        """
        is_renewal, is_wait = purpose == "renewal", purpose == "wait"
        must_connect = is_wait and self._must_connect(purpose)
        if is_renewal:
            leave_idle: float = 0
        elif clock() < self._sharing_until or (self.is_retired and not is_wait):
            # No new connection is to be had, so calls share the renewer's, and waiters get none.
            leave_idle = math.inf if is_wait else 0
        elif must_connect and self._policy.prefers_pool:  # Releases can borrow from the pool.
            leave_idle = self._reserved()
        else:  # Waiters can fill the server, so all but the first leave one for releases.
            leave_idle = self._reserved() or (is_wait and bool(self._waiting))
        if len(self._idle) <= leave_idle or (must_connect and self._idle[-1].is_borrowed):
            return None
        session = self._idle.pop()
        if is_renewal:
            self._renewing.add(session)
        elif is_wait:
            self._waiting[session] = None
        return session

    def _must_connect(self, purpose: Purpose) -> bool:
        """Returns true for a waiter that must not borrow. The caller holds the lock."""
        if purpose != "wait" or not self._policy.has_choice:
            return False
        borrowed = sum(each.is_borrowed for each in self._waiting)
        return borrowed >= self._policy.pool_slots_for_waits()

    def _distribute(self) -> None:
        """Gives idle connections to the most urgent requests. The caller holds the lock."""
        for request in sorted(self._requests, key=lambda request: request.rank):
            request.session = self._take_idle(request.purpose)
            if request.session:
                self._requests.remove(request)
                request.changed.set()

    def _await_session(self, request: _Request, began: float, until: float) -> None:
        """Starts attempts until the request has a connection, either a new or a returned one."""
        source, errors = self._source, request.errors
        while True:
            request.changed = Latch()
            if request.session:
                return
            routes = self._routes(request)
            is_shortage = bool(errors) or not routes or self._is_queued_at_pool(request, routes)
            error = errors.get(Route.CONNECT) or errors.get(Route.BORROW)
            if request.purpose == "wait" and (is_shortage or clock() < self._sharing_until):
                raise error or Unconnected("no connection is free, so polling instead")
            has_tried_all = len(errors) >= source.can_connect + source.can_borrow
            if error and has_tried_all and not self._open:  # No connection can be checked in.
                raise error
            deadline = min(until, began + self.total_timeout(request.timeout))
            if clock() >= deadline:
                raise self.timeout_error()
            if is_shortage and self._share(request):
                return
            for route in routes:
                self._attempt(request, route)
            request.changed.wait(min(deadline, clock() + timeouts.POOL_CHECK_INTERVAL))

    def _routes(self, request: _Request) -> list[Route]:
        """Returns the routes by which to get another connection now, in order of preference."""
        is_renewal, waited = request.purpose == "renewal", clock() - request.began
        replaces_unresponsive = is_renewal and bool(self._renewing)
        if self.is_retired and self._open and not replaces_unresponsive:
            return []  # A new connection would have the wrong role.
        policy = self._policy
        with self._lock:
            own, must_connect = self._count_own(), self._must_connect(request.purpose)
        if must_connect:
            return [Route.CONNECT] if own < policy.spare_slots() else []
        first = policy.first_route(own, waited)
        other = Route.BORROW if first == Route.CONNECT else Route.CONNECT
        timeout = timeouts.RENEWAL_FALLBACK_TIMEOUT if is_renewal else timeouts.FALLBACK_TIMEOUT
        if not policy.has_choice or (not request.errors and waited < timeout):
            return [first]
        may_fall_back = is_renewal or policy.may_fall_back(other, own, request.errors)
        return [first, other] if may_fall_back else [first]

    def _is_queued_at_pool(self, request: _Request, routes: list[Route]) -> bool:
        """Returns whether the request is waiting for a pool that has no free connection."""
        if routes[0] == Route.CONNECT or clock() < request.began + timeouts.POOL_TIMEOUT:
            return False
        return not self._source.can_connect or self._source.is_full()

    def _count_own(self) -> int:
        """Counts the connections that are not borrowed. The caller holds the lock."""
        return sum(not session.is_borrowed for session in self._open)

    def _share(self, request: _Request) -> bool:
        """Starts a shortage. Gives the request the renewer's connection, or else cancels a wait."""
        with self._lock:
            self._sharing_until = clock() + timeouts.SHARING_WINDOW
            self._distribute()
            if not request.session and self._waiting:
                next(reversed(self._waiting)).cancel()
        return bool(request.session)

    def _attempt(self, request: _Request, route: Route) -> None:
        """Connects or borrows in a worker, because nothing can interrupt the driver or the pool."""

        def job() -> None:
            try:
                self._add(request, route)
            except Exception as error:
                self._last_error = request.errors[route] = error
                request.not_before[route] = clock() + timeouts.CONNECT_RETRY_INTERVAL
            with self._lock:
                attempts.remove(now)
            request.changed.set()

        attempts, now = self._attempts[route], clock()
        with self._lock:
            # Each request justifies one attempt, and an attempt that hangs stops counting.
            recent = sum(began > now - request.timeout for began in attempts)
            if recent >= len(self._requests) or now < request.not_before[route]:
                return
            is_optional = route == Route.CONNECT and self._must_connect(request.purpose)
            if is_optional and self._count_own() + recent >= self._policy.spare_slots():
                return
            attempts.append(now)
        self._process.threads.submit(job)

    def _add(self, request: _Request, route: Route) -> None:
        """Opens a session, which goes to whichever request is then the most urgent."""
        policy, began = self._policy, clock()
        is_probe = route == Route.BORROW and policy.is_limit_unknown
        is_first_in_pool = is_probe and self._source.is_empty()
        session = self.connector.open(route, request.timeout)
        self._last_error = None
        if route == Route.BORROW:
            oldest = min(self._attempts[Route.CONNECT], default=math.inf)
            if oldest <= began - timeouts.SLOW_CONNECT_DELAY or Route.CONNECT in request.errors:
                policy.note_fallback()
        if is_first_in_pool:
            policy.note_pool_connected()
        if is_probe and not policy.prefers_pool and clock() < began + timeouts.FALLBACK_TIMEOUT:
            # This connection was borrowed only to read the limit, so the pool is left as it was.
            session.is_reusable = not is_first_in_pool
            session.close()
            return
        self._adopt(session)

    def _adopt(self, session: Session) -> None:
        session.assumes_spare_slots = not session.is_borrowed and not self._policy.prefers_pool
        with self._lock:
            self._open.add(session)
        self.check_in(session)

    def _watch_pool(self) -> None:
        """Replaces an idle connection whose slot the application may need."""
        for kept in self._idle[-1:]:
            if self.is_retired or not (kept.is_borrowed or self._policy.prefers_pool):
                return
            self._process.timer.set(self._watch_pool, clock() + timeouts.POOL_CHECK_INTERVAL)
            with self._lock:
                own = self._count_own()
            route = self._policy.better_route(kept, own)
            if route and clock() >= self._next_replacement:
                self._next_replacement = math.inf
                self._process.threads.submit(partial(self._replace, kept, route))

    def _replace(self, kept: Session, route: Route) -> None:
        with suppress(Exception):  # If this fails, the old connection stays.
            spare = new = self.connector.open(route, timeouts.CONNECT_TIMEOUT)
            with self._lock:
                # Only the same role can renew the leases.
                if kept in self._idle and new.user == kept.user:
                    new.idle_since, spare = kept.idle_since, kept
                    self._idle[self._idle.index(kept)] = new
                    self._open.add(new)
            self._close(spare)
        self._next_replacement = clock() + timeouts.RECONNECT_DELAY

    def _is_alive(self, session: Session) -> bool:
        """Returns false, and closes the session, if the server has ended its connection."""
        is_fresh = not session.is_borrowed and clock() < session.idle_since + timeouts.FRESH_WINDOW
        if not is_fresh and session.has_ended:
            session.is_reusable = False
            self.check_in(session)
        return session.is_reusable

    def _maintain(self) -> None:
        if self._idle:
            # This needs a worker, because a pool may block or call a hook.
            self._process.threads.submit(self._close_unused)
        else:
            self._maintained_at = clock()
        if self._open and not self.is_retired:
            if self._policy.is_count_due and not self._is_counting:
                self._is_counting = True
                self._process.threads.submit(self._count)
            if self._policy.is_tight:
                self._free_slots()
        self._process.timer.set(self._maintain, clock() + timeouts.IDLE_SWEEP_INTERVAL)

    def _count(self) -> None:
        """Counts the server's connections on an idle session, without resetting its idle time."""
        with self._lock:
            session = self._take_idle("renewal")
        if session:
            idle_since = session.idle_since
            with suppress(Exception):  # If this fails, the count remains due.
                self._policy.count(session, clock() + timeouts.CONNECT_TIMEOUT)
            self.check_in(session)
            session.idle_since = idle_since
        elif not self._policy.prefers_pool:  # A waiter can occupy the only connection for days.
            try:
                self.connector.open(Route.CONNECT, timeouts.CONNECT_TIMEOUT).close()
            except Exception:
                self._policy.note_failed_count()
        self._is_counting = False

    def _free_slots(self) -> None:
        """Moves the renewer and the waiters to the pool, after the limit has become tight."""
        self._process.timer.ensure(self._watch_pool, 0)
        with self._lock:
            waits = [each for each in self._waiting if each.assumes_spare_slots]
            if waits and not self._must_connect("wait") and not self._source.is_full():
                waits[-1].is_reusable = False
                waits[-1].cancel()

    def _close_unused(self) -> None:
        is_temporary = not self._tenures and self.connector.is_temporary()
        before = clock() - (timeouts.TEST_IDLE_TIMEOUT if is_temporary else timeouts.IDLE_TIMEOUT)

        def choose() -> list[Session]:
            spare = self._idle[:-1] if self._tenures else self._idle
            is_tight = self._policy.is_tight
            return [each for each in spare if is_tight or each.idle_since < before]

        self._close_idle(choose)
        self._maintained_at = clock()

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

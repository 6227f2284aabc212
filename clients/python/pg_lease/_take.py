"""One call that asks for a lease: its statements, and what follows from their answers and errors.

Invariant: `may_hold` of the holding is true from before a statement that can grant the lease until
the server has refused. So a call that fails or is given up leaves no grant behind.
"""

import math
import threading
from collections.abc import Callable

from ._clock import Latch
from ._errors import Unanswered, Unconnected, for_caller, is_final, is_of_database, sqlstate
from ._holding import Holding
from ._outage import Outage
from ._release import release
from ._session import Session
from ._times import clock, interval

_SLACK = 5  # for the answer to a wait, after its end
_TIMEOUTS = ("57014", "55P03", "25P04")  # of a statement, a lock and a transaction


class Take:
    def __init__(self, holding: Holding) -> None:
        self.holding = holding
        self.until = clock() + holding.times.wait
        self.done = Latch()
        self.error: BaseException | None = None  # of the last attempt
        self.is_decided = False  # no attempt follows
        self.is_given_up = False
        self.needs_try = True  # before a wait on the server
        self.not_before = 0.0  # the next attempt
        self._is_checked = False
        self._outage = Outage(0.5)
        self._lock = threading.Lock()
        self._session: Session | None = None  # while it may get the lease

    def try_once(self) -> None:
        self._attempt(self.holding.parts.calls.use, self._try)

    def wait_on_server(self, spare: int) -> None:
        self._attempt(self.holding.parts.connections.use, self._wait, spare)

    def _attempt(
        self, use: Callable[..., None], job: Callable[[Session], None], *more: int
    ) -> None:
        began = clock()
        try:
            if not self.is_given_up:
                # A short wait must not turn the time for a connection into an error.
                until = max(self.until, began + 2) if self.until > began else math.inf
                use(job, self.holding.times, until, *more)
        except BaseException as error:
            self._note_failure(error, began)
        else:
            self.error, self.needs_try = None, False

    def _note_failure(self, error: BaseException, began: float) -> None:
        holding, now = self.holding, clock()
        was_waiting, self.needs_try = not self.needs_try, True
        if was_waiting and sqlstate(error) in _TIMEOUTS:
            self.not_before = began + 0.1
            self._outage.end()
            return
        self.error = for_caller(error)
        is_in_doubt = holding.may_hold or isinstance(error, Unanswered)
        limit = self.until + holding.times.doubt if is_in_doubt else self.until
        if was_waiting and type(error) is Unconnected:
            limit = now + 1  # the server or pool may be full, while tries still have a connection
        if is_final(error) or now >= limit or self.is_given_up:
            self.is_decided = True
            return
        if was_waiting and now - began > 1:
            self._outage.end()  # a new outage: the server was there until now
        self.not_before = min(self._outage.again(f"wait for {holding.title}", error, limit), limit)

    def _try(self, session: Session) -> None:
        holding, times = self.holding, self.holding.times
        until = clock() + times.answer
        if not self._is_checked:
            if times.keep is not None:
                # This renews nothing. The server checks the time as it does for a release.
                arguments = holding.parameters | {"ttl": interval(times.keep)}
                session.ask(holding.statements.renew, arguments, until)
            if holding.run and not holding.run.is_due(session, holding.parameters, until):
                self.is_decided = True
                return
            self._is_checked = True
        try:
            self._claim(session, holding.statements.take, holding.parameters, until)
        except Exception as error:
            if not times.wait or sqlstate(error) != "42501":
                raise
            # A role may have the right to wait, but not to try.
            arguments = holding.parameters | {"wait": interval(0)}
            self._claim(session, holding.statements.wait, arguments, until)

    def _wait(self, session: Session) -> None:
        session.keep_alive()
        arguments = self.holding.parameters | {"wait": interval(max(0, self.until - clock()))}
        self._claim(session, self.holding.statements.wait, arguments, self.until + _SLACK)

    def _claim(
        self, session: Session, statement: str, arguments: dict[str, object], until: float
    ) -> None:
        holding = self.holding
        was_in_doubt, sent = holding.may_hold, clock()
        if not self.begin_claim(session):
            return
        try:
            answer = session.ask(statement, arguments, until)
        except Exception as error:
            is_refused = is_of_database(error) or isinstance(error, ValueError)
            # A hand-over can have reached a wait that is cancelled.
            if is_refused and not isinstance(error, Unanswered) and not self.is_given_up:
                holding.may_hold = was_in_doubt
            raise
        finally:
            with self._lock:
                self._session = None
        self.note_answer(session, answer, sent)

    def begin_claim(self, session: Session | None) -> bool:
        """Precedes a statement that can grant the lease. Returns false if the call is given up."""
        with self._lock:
            if self.is_given_up:
                return False
            self._session = session
            self.holding.may_hold = True
            self.holding.parameters["token"] = None
            return True

    def note_answer(self, session: Session, answer: str | None, sent: float) -> None:
        holding, times = self.holding, self.holding.times
        if answer is None:
            holding.may_hold = False
            self.is_decided = clock() >= self.until
            return
        holding.note_grant(answer, session.schema)
        if self.is_given_up:
            return
        claim = holding.parameters
        if holding.run and not holding.run.start(session, claim, clock() + times.answer):
            self.is_decided = True
            return
        if clock() - sent > times.renewal:
            # The grant came at an unknown time since then. A renewal has a better one.
            sent = clock()
            if session.ask(holding.statements.renew, claim, sent + times.ttl / 2) != "t":
                # Of several leases, some may be left.
                statement = holding.statements.release_for(session.is_1_2)
                session.ask(statement, claim | {"keep": None}, clock() + times.answer)
                self.note_answer(session, None, sent)
                return
        holding.count_from(sent)
        holding.parts.renewer.add(holding)
        holding.is_held = self.is_decided = True

    def give_up(self) -> bool:
        """Prevents further grants. Returns whether one may have happened, or may still happen."""
        with self._lock:
            self.is_given_up = True
            may_hold = self.holding.may_hold
        self._cancel()
        return may_hold

    def _cancel(self) -> None:
        """Repeats its request, which can overtake the statement."""
        with self._lock:
            if self._session:
                self._session.cancel()
                self.holding.parts.clock.set(self._cancel, clock() + 0.3)

    def finish(self) -> None:
        """Lets the caller go on, and releases a grant that the caller does not get."""
        holding = self.holding
        if self.error or self.is_given_up:
            holding.is_held = False
        if not holding.is_held:
            if holding.may_hold:
                release(holding)
            else:
                holding.parts.forget(holding)
                holding.left.set()
        if holding.is_held or self.error:
            self.done.set()
        else:
            holding.left.then(self.done.set)

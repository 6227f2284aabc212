"""Records the end of a run, and releases a lease.

Invariant: the caller of a successful run returns normally only after its success is on record.
A release that has to wait occupies no connection and no thread. It goes on in the background,
because it may wait for a fence of its own caller.
"""

import math
from collections.abc import Callable
from functools import partial

from ._batches import Batches
from ._calls import Call, Change
from ._clock import Clock
from ._drivers import Arguments
from ._errors import Unanswered, Unconnected, is_final, is_of_database, sqlstate, with_detail
from ._log import Log, Outage
from ._renewer import Renewer
from ._runs import RUN_IS_OVER, Run
from ._session import Session
from ._steps import Pause, Steps, run
from ._tenure import Tenure
from ._times import CANCEL_TIME, RELEASE_TIME, clock, interval

_TIME_AFTER_LOSS = 1
_TIME_AT_FENCE = 0.2  # until the caller returns


class Releases:
    def __init__(self, batches: Batches, renewer: Renewer, timer: Clock, log: Log) -> None:
        self.batches = batches
        self.timer = timer
        self.log = log
        self.is_closed = False  # no release outlasts the patience of its caller
        self._renewer = renewer

    def start(self, tenure: Tenure, may_block: bool = False) -> None:
        """Ends a tenure. `tenure.left` tells when the caller may go on.

        A call that a signal handler has interrupted may be repeated.
        """
        if not tenure.is_here:
            tenure.left.set()
        elif not tenure.is_releasing:
            tenure.stop()
            if tenure.is_held or tenure.may_hold or tenure.unanswered or tenure.tellers:
                self._renewer.remove(tenure)
                _Release(tenure, self).start(may_block)
            else:
                tenure.end()
            tenure.is_releasing = True

    def start_soon(self, tenure: Tenure) -> None:
        """Does the same in another thread, so it takes no lock."""
        tenure.stop()
        self.timer.set(partial(self.start, tenure), 0)


class _Release:
    def __init__(self, tenure: Tenure, releases: Releases) -> None:
        self._tenure = tenure
        self._releases = releases
        self._timer = releases.timer
        self._began = self._sent = clock()
        usual = RELEASE_TIME if tenure.is_held else CANCEL_TIME
        self._patience = _TIME_AFTER_LOSS if tenure.why else usual  # of the caller
        self._may_be_free = False  # although the lease was held until the work ended
        tenure.releases += 1

    def start(self, may_block: bool) -> None:
        tenure = self._tenure
        if tenure.why and self._began >= tenure.renewed + tenure.times.useful:
            # The server has not answered the renewals, so the caller does not wait for it.
            self._let_caller_go()
            may_block = False
        run(self._steps(), may_block)

    def _steps(self) -> Steps[None]:
        tenure = self._tenure
        is_own = tenure.is_held and not tenure.why and not tenure.is_handed_over
        record = tenure.run if is_own else None
        if record and record.failure is None and not record.is_finished_by_work:
            yield from self._record(record)  # the caller waits, however long that takes
            record, self._may_be_free, self._began = None, True, clock()
        self._timer.set(self._let_caller_go, self._began + self._patience)
        tenure.awaited_until = self._began + (_TIME_AFTER_LOSS if tenure.why else RELEASE_TIME)
        if record and record.failure is not None:
            yield from self._record(record)
        if (yield from self._release()) and record and record.failure is None:
            yield from self._check(record)
        if not tenure.why:
            tenure.report("release", self._sent)
        self._timer.clear(self._let_caller_go)
        if tenure.tellers:
            yield from self._await_tellers()
        tenure.end()

    def _record(self, record: Run) -> Steps[None]:
        tenure = self._tenure
        call = yield from self._persist("record the run of", record.finish, tenure.expiry)
        if call.error:
            verb = "may not be" if isinstance(call.error, Unconnected) else "was not"
            tenure.lose(f"the end of its run {verb} recorded: {with_detail(call.error)}")

    def _check(self, record: Run) -> Steps[None]:
        """Follows `finish()`, whose transaction has ended, because its fence has."""
        call = yield from self._persist("read the run of", record.state, clock() + RELEASE_TIME)
        if call.answer == "lost":
            self._tenure.lose("the end of its run was not recorded: finish() was rolled back")

    def _release(self) -> Steps[bool]:
        """Returns whether the server has answered."""
        tenure = self._tenure
        for call in tenure.unanswered.copy():
            if call.flight:  # a release before its answer would miss a late grant
                yield Pause(self._timer, math.inf, call.flight)
        if not (tenure.may_hold or tenure.unanswered) or tenure.is_handed_over:
            return False
        keep = interval(tenure.times.keep) if tenure.has_work else None

        def ask(session: Session, claim: Arguments, until: float) -> str | None:
            token = None if tenure.unanswered else claim["token"]  # a late grant has another
            statement = tenure.statements.release_for(session.server.features)
            answer = session.ask(statement, {**claim, "keep": keep, "token": token}, until)
            return None if answer == "f" else answer

        change = Change(tenure.names[0], tenure.owner, keep, True) if tenure.is_single else None
        call = yield from self._persist("release", ask, clock() + tenure.times.ttl, change)
        self._sent = call.sent or self._sent
        if not call.answer and not call.error and tenure.has_work and not self._may_be_free:
            if tenure.releases == 1 and clock() < tenure.expiry:
                tenure.lose("it had ended before the work")
        return not call.error

    def _persist(
        self,
        verb: str,
        ask: Callable[[Session, Arguments, float], str | None],
        until: float,
        change: Change | None = None,
    ) -> Steps[Call]:
        """Repeats a statement until that time, unless its error would recur. Returns the last."""
        tenure, releases = self._tenure, self._releases
        outage, limit, pause = None, RELEASE_TIME, 0.03

        def job(session: Session) -> str | None:
            now = clock()  # half of the time is left for a try on a new connection
            return ask(session, tenure.parameters, now + min(limit, max((until - now) / 2, 1)))

        while True:
            call = Call(releases.batches.send, job, tenure.times, change, until - clock(), True)
            yield call
            error = call.error
            if not error or sqlstate(error) in RUN_IS_OVER:
                return call
            if not is_of_database(error):  # of a signal handler
                raise error
            if isinstance(error, Unanswered):
                self._may_be_free, limit = True, 2 * limit
            if sqlstate(error) == "55P03" and clock() + pause < until:
                again, pause = clock() + pause, min(2 * pause, 0.5)
                if tenure.awaited_until < math.inf:
                    self._timer.set(self._let_caller_go, self._began + _TIME_AT_FENCE)
                    tenure.awaited_until = again + RELEASE_TIME
            else:
                outage = outage or Outage(releases.log, verb, 0.3)
                again = outage.again(tenure.title, error, until)
            is_unwanted = releases.is_closed and again >= tenure.awaited_until
            if is_final(error) or again >= until or is_unwanted:
                return call
            change = None
            yield Pause(self._timer, again)

    def _let_caller_go(self) -> None:
        def steps() -> Steps[None]:
            yield from self._await_tellers()
            self._tenure.left.set()

        run(steps())

    def _await_tellers(self) -> Steps[None]:
        """Waits briefly for the log, and for `on_lost`: what it uses may be gone afterwards."""
        for teller in self._tenure.tellers:
            if not teller.is_set:
                yield Pause(self._timer, self._began + self._patience, teller)

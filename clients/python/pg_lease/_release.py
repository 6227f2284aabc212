"""Records the end of a run, and releases a lease.

Invariant: a release that has to wait occupies no connection and no thread. It goes on in the
background, because it may wait for a fence of its own caller.
"""

from ._errors import (
    Crowded,
    Unanswered,
    is_final,
    is_of_database,
    log,
    one_line,
    sqlstate,
    with_detail,
)
from ._holding import Holding
from ._outage import Outage
from ._session import Session
from ._times import RELEASE_TIME, clock, interval

_TIME_AFTER_LOSS = 1
_TIME_AT_FENCE = 0.2  # until the caller returns


def release(holding: Holding, in_this_thread: bool = False) -> None:
    """Ends a holding, unless it has ended. `holding.left` tells when the caller may go on."""
    if not holding.is_here:
        holding.left.set()
    elif holding.stop():
        _Release(holding).start(in_this_thread)


class _Release:
    def __init__(self, holding: Holding) -> None:
        self._holding = holding
        self._began = clock()
        self._patience = _TIME_AFTER_LOSS if holding.why else RELEASE_TIME
        self._until = self._began + self._patience  # of errors
        self._expiry = min(holding.expiry, self._began + holding.times.ttl)
        self._outage = Outage(0.5)
        self._pause = 0.03
        self._is_unsure = False  # an earlier statement may have succeeded

    def start(self, in_this_thread: bool) -> None:
        holding = self._holding
        holding.parts.clock.set(self._give_up, self._until)
        if holding.why and clock() >= holding.renewed + holding.times.useful:
            # The server has not answered the renewals, so the caller does not wait for it.
            self._let_caller_go()
            in_this_thread = False
        if in_this_thread:
            self._attempt()
        else:
            holding.parts.calls.workers.submit(self._attempt)

    def _attempt(self) -> None:
        holding, parts = self._holding, self._holding.parts
        try:
            parts.renewer.wait_for_batch(holding)
            parts.connections.free_reserved()
            if holding.may_hold and not holding.is_handed_over and clock() < self._expiry:
                parts.calls.use(self._ask, holding.times, self._limit())
        except BaseException as error:
            again = self._again(error)
            if again is None:
                self._end()
            else:
                parts.calls.later(self._attempt, again)
            if not is_of_database(error):
                raise
        else:
            self._end()

    def _limit(self) -> float:
        """Gives a release its time also after it has queued behind many others."""
        now = clock()
        return min(self._until if now < self._until else now + self._patience, self._expiry)

    def _ask(self, session: Session) -> None:
        holding = self._holding
        if holding.run and self._has_open_run():
            try:
                holding.run.finish(session, holding.parameters, self._limit())
            except Exception as error:
                if sqlstate(error) != "LEASE" and not (is_final(error) and is_of_database(error)):
                    raise
                holding.lose(f"the end of its run was not recorded: {with_detail(error)}")
        statement = holding.statements.release_for(session.is_1_2)
        keep = interval(holding.times.keep) if holding.is_held else None
        answer = session.ask(statement, holding.parameters | {"keep": keep}, self._limit())
        if answer == "f" and holding.is_held and not self._is_unsure:
            holding.lose("it had ended before the work")

    def _has_open_run(self) -> bool:
        holding = self._holding
        is_own = holding.is_held and not holding.why and not holding.is_handed_over
        return bool(is_own and holding.run and holding.run.is_open)

    def _again(self, error: BaseException) -> float | None:
        """Returns when to repeat the release, or None to leave the lease to its expiry."""
        holding, now = self._holding, clock()
        if sqlstate(error) == "55P03" or isinstance(error, Crowded):
            holding.parts.clock.clear(self._give_up)
            holding.parts.clock.set(self._let_caller_go, self._began + _TIME_AT_FENCE)
            pause, self._pause = self._pause, min(2 * self._pause, 0.5)
            self._until = now + pause + self._patience
            if now + pause < self._expiry:
                return now + pause
            log.warning("could not release %s: %s", holding.title, one_line(error))
            return None
        is_interrupted = not is_of_database(error)
        self._is_unsure |= is_interrupted or isinstance(error, Unanswered)
        again = self._outage.again(f"release {holding.title}", error, self._until)
        return again if again < self._until and (is_interrupted or not is_final(error)) else None

    def _end(self) -> None:
        parts = self._holding.parts
        parts.clock.clear(self._give_up)
        parts.clock.clear(self._let_caller_go)
        parts.forget(self._holding)
        self._give_up()

    def _give_up(self) -> None:
        if self._has_open_run():
            self._holding.lose("the end of its run may not be recorded")
        self._let_caller_go()

    def _let_caller_go(self) -> None:
        """Waits briefly for the functions of `on_lost`: what they use may be gone afterwards."""
        holding = self._holding

        def wait() -> None:
            for teller in holding.tellers:
                teller.wait(self._began + self._patience)
            holding.left.set()

        if holding.tellers:
            holding.parts.threads.submit(wait)
        else:
            holding.left.set()

"""Records the end of a run, and releases a lease.

Invariant: the caller of a successful run returns normally only after its success is on record.
The renewals go on until then. A record or release that has to wait occupies no connection and no
thread. A release goes on in the background, because it may wait for a fence of its own caller.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Literal

from . import _timeouts as timeouts
from ._batches import Batches
from ._calls import BatchItem, Call
from ._clock import Clock, clock
from ._db.connections import Connections
from ._db.session import CANCELED, LOCKED, Session
from ._db.statements import RELEASE_EACH, elements
from ._errors import (
    Error,
    Unanswered,
    Unconnected,
    is_db_error,
    is_permanent,
    sqlstate,
    with_detail,
)
from ._log import Backoff, Log
from ._renewer import Renewer, changes_of_role
from ._runs import RUN_IS_OVER, Query, Run
from ._steps import Pause, Steps, run
from ._tenure import Tenure
from ._timeouts import interval

Result = Literal["released", "not held", "unknown"]


class Releases:
    def __init__(
        self, batches: Batches, connections: Connections, renewer: Renewer, timer: Clock, log: Log
    ) -> None:
        self.batches = batches
        self.connections = connections
        self.renewer = renewer
        self.timer = timer
        self.log = log
        self.closed_at = math.inf

    @property
    def is_closed(self) -> bool:
        """If so, no release outlasts the patience of its caller."""
        return self.closed_at < math.inf

    def start(self, tenure: Tenure, may_block: bool = False) -> None:
        """Ends a tenure. `tenure.may_return` tells when the caller may go on.

        A call that a signal handler has interrupted may be repeated.
        """
        if not tenure.is_local:
            tenure.may_return.set()
        elif not tenure.release_is_running:
            tenure.stop()
            if tenure.was_held or tenure.may_hold or tenure.in_doubt or tenure.notifications:
                _Release(tenure, self).start(may_block)
            else:
                tenure.end()
            tenure.release_is_running = True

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
        timeout = timeouts.RELEASE_TIMEOUT if tenure.was_held else timeouts.CANCEL_TIMEOUT
        self._caller_timeout = timeouts.LOST_RELEASE_TIMEOUT if tenure.loss_reason else timeout
        # One of our own statements may already have freed the lease.
        self._is_in_doubt = False
        tenure.releases += 1

    def start(self, may_block: bool) -> None:
        tenure = self._tenure
        if tenure.loss_reason and self._began >= tenure.renewed + tenure.timing.loss_timeout:
            # The server has not answered the renewals, so the caller does not wait for it.
            self._let_caller_go()
            may_block = False
        run(self._steps(), may_block)

    def _steps(self) -> Steps[None]:
        tenure = self._tenure
        is_own = tenure.was_held and not tenure.loss_reason and not tenure.is_handed_over
        record = tenure.run if is_own else None

        # The caller waits for the record of a success, because the job would otherwise run again.
        if record and record.failure is None and not record.is_finished_by_app:
            yield from self._record(record)
            record, self._is_in_doubt, self._began = None, True, clock()

        # Immediate: the caller waits until this alarm fires, and then the release is retrying.
        self._timer.set(self._let_caller_go, self._began + self._caller_timeout)
        timeout = timeouts.LOST_RELEASE_TIMEOUT if tenure.loss_reason else timeouts.RELEASE_TIMEOUT
        tenure.awaited_until = self._began + timeout
        if record and record.failure is not None:
            yield from self._record(record)
        self._releases.renewer.remove(tenure)
        if call := (yield from self._release()):
            if self._result(call) == "not held" and tenure.was_used:
                tenure.lose((yield from self._change_of_role()) or "it had ended before the work")
            if not call.error and record and record.failure is None:
                yield from self._verify_record(record)

        # Done: a loss has already emitted the last event.
        if not tenure.loss_reason:
            tenure.report("release", self._sent)
        self._timer.clear(self._let_caller_go)
        if tenure.notifications:
            yield from self._await_notifications()
        tenure.end()

    def _release(self) -> Steps[Call | None]:
        """Returns whether the server has answered."""
        tenure = self._tenure
        for call in tenure.in_doubt.copy():
            if call.completion:  # a release before its answer would miss a late grant
                yield Pause(self._timer, math.inf, call.completion)
        if not (tenure.may_hold or tenure.in_doubt) or tenure.is_handed_over:
            return None
        keep = interval(tenure.timing.keep) if tenure.was_used else None
        params, deadline = tenure.parameters, clock() + tenure.timing.ttl

        def query(session: Session, until: float) -> str | None:
            if self._expects_lock(session):
                return self._release_or_skip(session, keep, until)
            token = None if tenure.in_doubt else params["token"]  # a late grant has another
            statement = tenure.statements.release_for(session.server.features)
            result = session.query(statement, {**params, "keep": keep, "token": token}, until)
            return None if result == "f" else result

        item = BatchItem(tenure.names[0], tenure.owner, keep, True) if tenure.is_single else None
        call = yield from self._retry("release", query, lambda: deadline, item)
        self._sent = call.sent or self._sent
        return call

    def _result(self, call: Call) -> Result:
        """Interprets the last attempt. "Not held" is certain only if nothing of ours explains it."""
        if call.result:
            return "released"
        is_certain = not call.error and not self._is_in_doubt and self._tenure.releases == 1
        return "not held" if is_certain and clock() < self._tenure.expiry else "unknown"

    def _retry(
        self,
        verb: str,
        query: Callable[[Session, float], str | None],
        deadline: Callable[[], float],
        item: BatchItem | None = None,
        lock_warning: str = "",
    ) -> Steps[Call]:
        """Repeats a statement until the limit, unless its error would recur. Returns the last.

        at_lock: Is logged once if the statement meets a lock.
        """
        tenure, releases = self._tenure, self._releases
        backoff, timeout, pause = None, timeouts.RELEASE_TIMEOUT, 0.0

        def job(session: Session) -> str | None:
            now = clock()  # half of the time is left for a try on a new connection
            until = now + min(timeout, max((deadline() - now) / 2, 1))
            try:
                return query(session, until)
            except Exception as error:
                if sqlstate(error) == LOCKED and tenure.fenced:  # the lock may be another one's
                    tenure.fenced.verify(session, until)
                raise

        while True:
            # Releases that wait at a lock must not stall other calls, so they are not urgent.
            send, left = releases.batches.send, deadline() - clock()
            call = Call(send, job, tenure.timing, left, item, is_urgent=not pause, is_holding=True)
            yield call
            error = call.error
            if not error or sqlstate(error) in RUN_IS_OVER:
                return call
            if not is_db_error(error):  # of a signal handler
                raise error
            if isinstance(error, Unanswered):
                self._is_in_doubt, timeout = True, 2 * timeout
            lock_pause = min(max(2 * pause, timeouts.MIN_LOCK_BACKOFF), timeouts.MAX_LOCK_BACKOFF)
            is_locked = sqlstate(error) == LOCKED or (lock_warning and sqlstate(error) == CANCELED)
            if is_locked and clock() + lock_pause < deadline():
                if lock_warning and not pause:
                    releases.log.warn("lock", lock_warning)
                retry_at, pause = clock() + lock_pause, lock_pause
                self._defer(retry_at)
            else:
                backoff = backoff or Backoff(releases.log, verb, timeouts.RELEASE_BACKOFF)
                retry_at = backoff.next_attempt(tenure.title, error, deadline())
            is_unwanted = releases.is_closed and retry_at >= tenure.awaited_until
            if is_permanent(error) or retry_at >= deadline() or is_unwanted:
                return call
            item = None
            if is_locked and tenure.may_have_open_fence():
                yield from self._await_commit(retry_at)
            else:
                yield Pause(self._timer, retry_at)

    def _defer(self, retry_at: float) -> None:
        """Lets the caller go, unless it awaits the record of its success. close() waits on."""
        if self._tenure.awaited_until < math.inf:
            timeout = 0 if self._tenure.may_have_open_fence() else timeouts.FENCE_TIMEOUT
            self._timer.set(self._let_caller_go, self._began + timeout)
            self._tenure.awaited_until = retry_at + timeouts.RELEASE_TIMEOUT

    def _await_commit(self, until: float) -> Steps[None]:
        while self._tenure.may_have_open_fence() and clock() < until:
            yield Pause(self._timer, clock() + timeouts.COMMIT_POLL_INTERVAL)

    def _let_caller_go(self) -> None:
        def steps() -> Steps[None]:
            yield from self._await_notifications()
            self._tenure.may_return.set()

        run(steps())

    def _await_notifications(self) -> Steps[None]:
        """Waits briefly for the log, and for `on_lost`: what it uses may be gone afterwards."""
        for notification in self._tenure.notifications:
            if not notification.is_set:
                yield Pause(self._timer, self._began + self._caller_timeout, notification)

    def _expects_lock(self, session: Session) -> bool:
        """The caller's own fence is no reason for an error in the server's log."""
        return self._tenure.may_have_open_fence() and "batches" in session.server.features

    def _release_or_skip(self, session: Session, keep: str | None, until: float) -> str | None:
        names, owner = list(self._tenure.names), self._tenure.owner
        arrays = {"name": names, "owner": [owner] * len(names), "keep": [keep] * len(names)}
        results = elements(session.query(RELEASE_EACH, arrays, until))
        if None in results:
            self._is_in_doubt |= "1" in results
            raise Error("a transaction has fenced the lease", LOCKED)
        return None if "0" in results else "t"

    def _record(self, record: Run) -> Steps[None]:
        """Only a prompt first try may wait for a lock. That spares the usual run a set_config."""
        tenure, releases, began = self._tenure, self._releases, self._began
        params, late = tenure.parameters, began + tenure.timing.stall_timeout
        # The transaction of finish() rolls back as soon as the caller has got the work's error.
        is_behind_app = record.is_finished_by_app and tenure.may_have_open_fence()

        def finish(session: Session, until: float) -> None:
            query = self._brief_query(session, until)
            if is_behind_app and self._expects_lock(session) and record.is_locked(query, params):
                raise Error("the transaction of finish() has locked the run", LOCKED)
            may_wait = clock() < late and not releases.connections.is_needed_by_renewer()
            record.finish(query, params, may_wait)

        def deadline() -> float:
            closing = releases.closed_at + timeouts.CLOSING_RECORD_TIMEOUT
            return min(tenure.expiry, began + timeouts.RECORD_TIMEOUT, closing)

        releases.renewer.share(tenure, late)
        waits = f"the record of the run of {tenure.title} waits for a lock, so the lease is kept"
        warning = "" if is_behind_app else waits
        call = yield from self._retry("record the run of", finish, deadline, lock_warning=warning)
        if call.error:
            verb = "may not be" if isinstance(call.error, Unconnected) else "was not"
            role = (yield from self._change_of_role()) if sqlstate(call.error) == "LEASE" else None
            tenure.lose(f"the end of its run {verb} recorded: {role or with_detail(call.error)}")

    def _verify_record(self, record: Run) -> Steps[None]:
        """Follows `finish()`, whose transaction has ended, because its fence has."""
        tenure, deadline = self._tenure, clock() + timeouts.RELEASE_TIMEOUT

        def read(session: Session, until: float) -> str | None:
            return record.state(self._brief_query(session, until), tenure.parameters)

        call = yield from self._retry("read the run of", read, lambda: deadline)
        if call.result == "lost":
            tenure.lose("the end of its run was not recorded: finish() was rolled back")

    def _brief_query(self, session: Session, until: float) -> Query:
        timeout = self._tenure.timing.stall_timeout
        return partial(session.query_or_cancel, until=until, timeout=timeout)

    def _change_of_role(self) -> Steps[str | None]:
        """Follows a refusal. Returns its reason if that is another role of the login."""
        tenure = self._tenure

        def query(session: Session) -> str | None:
            return changes_of_role(session, [tenure]).get(tenure)

        send, timeout = self._releases.batches.send, timeouts.STALL_TIMEOUT
        call = Call(send, query, tenure.timing, timeout, is_urgent=True, is_holding=True)
        yield call
        return call.result

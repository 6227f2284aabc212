"""Records the outcome of a run, and releases a lease.

A release goes through these states:

- immediate: The caller waits while the release is sent (`_steps`, `_release`).
- deferred: An open transaction has fenced the lease. The caller returns, because that transaction
  may be its own, and the release continues in the background (`_defer`).
- retrying: The release timeout has passed without a response. The caller returns
  (`_let_caller_go`), and the release continues in the background (`_retry`).
- done: The server has responded, the error is permanent, or the lease has expired (`_result`).

If a response is lost, the release is in doubt. It is sent again, and "not held" then counts as
"unknown", because the first release may have been what freed the lease.

Invariant: the caller of a successful run returns normally only after the success is recorded, and
renewals continue until then. Between attempts, a release holds no connection and no thread.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Literal

from . import _timeouts as timeouts
from ._batches import Batches
from ._calls import BatchItem, Call
from ._clock import clock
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
from ._log import Backoff
from ._renewer import Renewer, changes_of_role
from ._runs import RUN_IS_OVER, Query, Run
from ._steps import Pause, Steps, run
from ._tenure import Tenure
from ._timeouts import interval

Result = Literal["released", "not held", "unknown"]


class Releases:
    """Starts releases, from any thread. It has no lock, because each release is independent."""

    def __init__(self, batches: Batches, connections: Connections, renewer: Renewer) -> None:
        self.batches = batches
        self.connections = connections
        self.renewer = renewer
        self.closed_at = math.inf

    @property
    def is_closed(self) -> bool:
        """After close(), a release is retried only while close() is waiting for it."""
        return self.closed_at < math.inf

    def start(self, tenure: Tenure, may_block: bool = False) -> None:
        """Starts to end a tenure. `tenure.may_return` is set when the caller may continue.

        It is safe to call again after a signal handler has interrupted it.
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
        """Starts the release in the timer thread, for callers that must not take a lock."""
        tenure.stop()
        tenure.process.timer.set(partial(self.start, tenure), 0)


class _Release:
    """One release. Its steps run one at a time, in the caller's thread or the library's."""

    def __init__(self, tenure: Tenure, releases: Releases) -> None:
        self._tenure = tenure
        self._releases = releases
        self._timer = tenure.process.timer
        self._began = self._sent = clock()
        timeout = timeouts.RELEASE_TIMEOUT if tenure.was_held else timeouts.CANCEL_TIMEOUT
        self._caller_timeout = timeouts.LOST_RELEASE_TIMEOUT if tenure.loss_reason else timeout
        # One of our own statements may already have freed the lease.
        self._is_in_doubt = False
        tenure.releases += 1

    def start(self, may_block: bool) -> None:
        tenure = self._tenure
        if tenure.loss_reason and self._began >= tenure.renewed + tenure.timing.time_until_loss:
            # The server did not respond to the renewals, so the caller does not wait for it now.
            self._let_caller_go()
            may_block = False
        run(self._steps(), may_block)

    def _steps(self) -> Steps[None]:
        tenure = self._tenure
        may_record = tenure.was_held and not tenure.loss_reason and not tenure.is_handed_over
        record = tenure.run if may_record else None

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
        """Sends the release, and returns the last call, or None if there is nothing to release."""
        tenure = self._tenure
        for call in tenure.in_doubt.copy():
            if call.completion:  # A release that overtook this attempt would miss a late grant.
                yield Pause(self._timer, math.inf, call.completion)
        if not (tenure.may_hold or tenure.in_doubt) or tenure.is_handed_over:
            return None
        keep = interval(tenure.timing.keep) if tenure.was_used else None
        params, deadline = tenure.parameters, clock() + tenure.timing.ttl

        def query(session: Session, until: float) -> str | None:
            if self._expects_lock(session):
                return self._release_or_skip(session, keep, until)
            token = None if tenure.in_doubt else params["token"]  # A late grant has another token.
            statement = tenure.statements.release_for(session.server.features)
            result = session.query(statement, {**params, "keep": keep, "token": token}, until)
            return None if result == "f" else result

        item = (
            BatchItem(tenure.names[0], tenure.owner, keep, "release") if tenure.is_single else None
        )
        call = yield from self._retry("release", query, lambda: deadline, item)
        self._sent = call.sent or self._sent
        return call

    def _result(self, call: Call) -> Result:
        """Interprets the last call. "Not held" counts only if the library did not cause it."""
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
        """Sends a statement until it succeeds, fails permanently, or reaches the deadline.

        It returns the last call. `lock_warning` is logged once if the statement meets a lock.
        """
        tenure, releases = self._tenure, self._releases
        backoff, timeout, pause = None, timeouts.RELEASE_TIMEOUT, 0.0

        def job(session: Session) -> str | None:
            now = clock()  # Half of the remaining time is left for a retry on a new connection.
            until = now + min(timeout, max((deadline() - now) / 2, 1))
            try:
                return query(session, until)
            except Exception as error:
                # The lock may belong to another transaction.
                if sqlstate(error) == LOCKED and tenure.fenced:
                    tenure.fenced.verify(session, until)
                raise

        while True:
            # Releases that wait at a lock must not stall other calls, so they are not urgent.
            send, left = releases.batches.send, deadline() - clock()
            call = Call(send, job, tenure.timing, left, item, "deferred" if pause else "holding")
            yield call
            error = call.error
            if not error or sqlstate(error) in RUN_IS_OVER:
                return call
            if not is_db_error(error):  # A signal handler has raised it.
                raise error
            if isinstance(error, Unanswered):
                self._is_in_doubt, timeout = True, 2 * timeout
            lock_pause = min(max(2 * pause, timeouts.MIN_LOCK_BACKOFF), timeouts.MAX_LOCK_BACKOFF)
            is_locked = sqlstate(error) == LOCKED or (lock_warning and sqlstate(error) == CANCELED)
            if is_locked and clock() + lock_pause < deadline():
                if lock_warning and not pause:
                    tenure.process.log.warn("lock", lock_warning)
                retry_at, pause = clock() + lock_pause, lock_pause
                self._defer(retry_at)
            else:
                backoff = backoff or Backoff(tenure.process.log, verb, timeouts.RELEASE_BACKOFF)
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
        """Enters the deferred state, unless the caller is waiting for the record of a success.

        The caller returns immediately if the fenced transaction is visibly open, and otherwise
        after the fence timeout. close() keeps waiting for the release.
        """
        if self._tenure.awaited_until < math.inf:
            timeout = 0 if self._tenure.may_have_open_fence() else timeouts.FENCE_TIMEOUT
            self._timer.set(self._let_caller_go, self._began + timeout)
            self._tenure.awaited_until = retry_at + timeouts.RELEASE_TIMEOUT

    def _await_commit(self, until: float) -> Steps[None]:
        """Polls the driver, so that a deferred release follows the commit without delay."""
        while self._tenure.may_have_open_fence() and clock() < until:
            yield Pause(self._timer, clock() + timeouts.COMMIT_POLL_INTERVAL)

    def _let_caller_go(self) -> None:
        def steps() -> Steps[None]:
            yield from self._await_notifications()
            self._tenure.may_return.set()

        run(steps())

    def _await_notifications(self) -> Steps[None]:
        """Waits briefly for the log and `on_lost`, whose resources the caller may free."""
        for notification in self._tenure.notifications:
            if not notification.is_set:
                yield Pause(self._timer, self._began + self._caller_timeout, notification)

    def _expects_lock(self, session: Session) -> bool:
        """Whether to avoid a lock error, which the caller's own fence would put in the log."""
        return self._tenure.may_have_open_fence() and "batches" in session.server.features

    def _release_or_skip(self, session: Session, keep: str | None, until: float) -> str | None:
        """Releases with the batch function, which skips a fenced lease without an error."""
        names, owner = list(self._tenure.names), self._tenure.owner
        arrays = {"name": names, "owner": [owner] * len(names), "keep": [keep] * len(names)}
        results = elements(session.query(RELEASE_EACH, arrays, until))
        if None in results:
            self._is_in_doubt |= "1" in results
            raise Error("a transaction has fenced the lease", LOCKED)
        return None if "0" in results else "t"

    def _record(self, record: Run) -> Steps[None]:
        """Records the outcome of a run, and loses the lease if that fails.

        Only a prompt first attempt may wait for a lock, which saves the usual run a `set_config`.
        """
        tenure, releases, began = self._tenure, self._releases, self._began
        params, late = tenure.parameters, began + tenure.timing.stall_timeout
        # The transaction of finish() rolls back as soon as the caller receives its own error.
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
        """Checks that `finish()` was committed. The release proves that its transaction ended."""
        tenure, deadline = self._tenure, clock() + timeouts.RELEASE_TIMEOUT

        def read(session: Session, until: float) -> str | None:
            return record.state(self._brief_query(session, until), tenure.parameters)

        call = yield from self._retry("read the run of", read, lambda: deadline)
        if call.result == "lost":
            tenure.lose("the end of its run was not recorded: finish() was rolled back")

    def _brief_query(self, session: Session, until: float) -> Query:
        """Returns a query function that cancels a statement before it delays the renewer."""
        timeout = self._tenure.timing.stall_timeout
        return partial(session.query_or_cancel, until=until, timeout=timeout)

    def _change_of_role(self) -> Steps[str | None]:
        """Returns the reason for a refusal if the library now connects as another role."""
        tenure = self._tenure

        def query(session: Session) -> str | None:
            return changes_of_role(session, [tenure]).get(tenure)

        send, timeout = self._releases.batches.send, timeouts.STALL_TIMEOUT
        call = Call(send, query, tenure.timing, timeout, stage="holding")
        yield call
        return call.result

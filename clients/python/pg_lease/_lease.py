"""A lease as the work sees it: the form for threads, and what asyncio shares with it."""

import inspect
import sys
import threading
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Protocol, Self

from ._clock import clock
from ._db import fence
from ._db.statements import HAND_OVER, IS_HELD, RUN_FINISH_BY_APP
from ._errors import Error, Lost, mark_as_loss, one_line, sqlstate, with_detail
from ._releases import Releases
from ._tenure import STOPPED, Tenure
from ._timeouts import Seconds, seconds

# After these SQLSTATEs a statement has certainly changed nothing. Other errors can follow a commit.
_ROLLED_BACK = ("22", "42", "0A", "25006", "40001", "40P01", "55P03")

ONE_BLOCK = 'call acquire() for each "with" block'


class Connection(Protocol):
    """A connection of psycopg 3 or psycopg2."""

    @property
    def autocommit(self) -> bool: ...

    @property
    def info(self) -> Any: ...

    def cursor(self) -> Any: ...


def _thread_and_task() -> tuple[int, int | None]:
    task = None
    if asyncio := sys.modules.get("asyncio"):
        with suppress(RuntimeError, AttributeError):  # it has no loop here, or is being imported
            task = asyncio.current_task()
    return threading.get_ident(), id(task) if task else None


class BaseLease:
    _current: ContextVar[Any]

    def __init__(self, tenure: Tenure, releases: Releases) -> None:
        self._tenure = tenure
        self._releases = releases
        self._is_entered = False
        self._is_left = False
        self._block: dict[str, tuple[int, int | None]] = {}  # setdefault() is atomic
        tenure.was_used = True

    def __del__(self) -> None:
        tenure = getattr(self, "_tenure", None)  # a signal handler can prevent __init__
        if not tenure or tenure.state in STOPPED or not tenure.is_local:
            return
        tenure.warn(f'{tenure.title} protects no work, because its object was dropped: use "with"')
        # The garbage collector can run while this thread has a lock that the release needs.
        self._releases.start_soon(tenure)
        message = f'{tenure.title} was not released: use "with"'
        warnings.warn(message, ResourceWarning, stacklevel=1, source=self)

    @classmethod
    def current(cls) -> Self:
        """Returns the lease of the innermost `run()` or decorated function that is running."""
        lease: Self | None = cls._current.get(None)
        if not lease:
            raise Error("current() needs to be called inside run() or a decorated function")
        return lease

    @property
    def name(self) -> str:
        return self._single()[0]

    @property
    def owner(self) -> str:
        """The owner in the view `leases`. Each lease that is taken has its own."""
        return self._tenure.owner

    @property
    def token(self) -> int:
        """The fencing token, which is larger than all earlier ones of this lease."""
        return self._single()[1]

    @property
    def tokens(self) -> dict[str, int]:
        """The fencing token of each lease, by its name."""
        return self._tenure.tokens

    def _single(self) -> tuple[str, int]:
        leases = list(self.tokens.items())
        if len(leases) != 1:
            raise Error("several leases have no single name and token: use tokens")
        return leases[0]

    @property
    def run_key(self) -> str | None:
        """The key of the run, with `once` or `once_per`."""
        return self._tenure.run.key if self._tenure.run else None

    @property
    def run_attempt(self) -> int | None:
        """The number of the run for its key, from 1."""
        return self._tenure.run.attempt if self._tenure.run else None

    @property
    def lost(self) -> bool:
        """Whether the work has to stop. Reads the clock, and does not wait."""
        tenure = self._tenure
        tenure.threads.add(threading.get_ident())
        return tenure.is_lost() or tenure.state in STOPPED or not tenure.is_local

    def check(self) -> None:
        """Raises Lost if the work has to stop. Reads the clock, and does not wait."""
        if self.lost:
            raise self._loss()

    def on_lost(self, call: Callable[[], object]) -> None:
        """Runs `call` once, in a thread of its own, if the lease is lost before the work ends.

        This can end a long statement: `lease.on_lost(db.cancel_safe)`. Before psycopg 3.2 there is
        only `db.cancel`. In psycopg2 and `psycopg[c]`, that stops all threads until the server
        answers.
        """
        if not callable(call) or inspect.iscoroutinefunction(call):
            raise TypeError("on_lost() needs a plain function")
        self._tenure.on_lost(call)

    def _loss(self) -> Lost:
        tenure = self._tenure
        ended = "it was handed over" if tenure.is_handed_over else "it was released"
        reason = tenure.loss_reason or (ended if tenure.is_local else "another process holds it")
        return Lost(f"lost {tenure.title}: {reason}")

    def _lose_refused(self) -> Lost:
        self._tenure.lose("it has ended, or belongs to another role")
        return self._loss()

    def _enter(self) -> None:
        """Refuses a block that the lease would not protect. The end of any block releases it."""
        if self._tenure.run and self._is_entered:  # its end would record a success too early
            raise Error('run() ends a run with once or once_per, so its work must not use "with"')
        if self._is_left:
            raise Error(f"{self._tenure.title} was already released: {ONE_BLOCK}")
        thread, task = _thread_and_task()
        if self._block.setdefault("user", (thread, task)) not in ((thread, task), (thread, None)):
            raise Error(f"{self._tenure.title} is in use by another thread or task: {ONE_BLOCK}")
        self._is_entered = True

    def _begin_callback(self) -> None:
        """Precedes the work of `run()`, which may have a block of its own in any thread or task."""
        self.check()
        self._block.clear()

    def _require_outcome(self) -> None:
        """Precedes an early release, which does not know whether the work will succeed."""
        run = self._tenure.run
        if run and not run.is_finished_by_app and not self.lost:
            raise Error("release() would leave the run without an outcome: call finish() first")

    def _stop(self, error: BaseException | None, may_block: bool) -> None:
        """Begins the release, after work that has ended with that error or normally."""
        tenure, self._is_left = self._tenure, True
        if error:
            tenure.fail(error)
        try:
            self._releases.start(tenure, may_block)
        except BaseException:  # of a signal handler
            self._releases.start_soon(tenure)
            raise

    def _report_loss(self, error: BaseException | None) -> None:
        """Raises Lost after a loss, unless the work has an error of its own."""
        if self._tenure.loss_reason and self._tenure.is_local:
            if error is None:
                raise self._loss()
            mark_as_loss(error)

    @contextmanager
    def _guard_statement(self) -> Iterator[None]:
        """Surrounds a statement over a connection of the caller."""
        self.check()
        try:
            yield
        except Exception as error:
            if sqlstate(error) != "LEASE":
                raise
            self._tenure.lose_at_fence(with_detail(error))
            raise self._loss() from error

    def _query(self, conn: fence.AppConnection, statement: str, **arguments: object) -> str | None:
        with self._guard_statement():
            return conn.query(statement, self._tenure.schema, self._tenure.parameters | arguments)

    def _fence(self, db: Any) -> None:
        conn = fence.wrap_connection(db)
        fence.require_transaction(conn.is_in_transaction(), "fence")
        self._note_fence(conn.raw, self._query(conn, self._tenure.statements.fence))

    def _finish(self, db: Any, detail: str | None) -> None:
        conn = fence.wrap_connection(db)
        self._begin_finish(conn.is_in_transaction())
        transaction_id = self._query(conn, RUN_FINISH_BY_APP, succeeded=True, detail=detail)
        self._note_fence(conn.raw, transaction_id)

    def _begin_finish(self, is_in_transaction: bool) -> None:
        if not self._tenure.run:
            raise Error("finish() needs a run with once or once_per")
        fence.require_transaction(is_in_transaction, "finish")
        self._tenure.run.is_finished_by_app = True

    def _note_fence(self, db: Any, transaction_id: str | None) -> None:
        if transaction_id:  # an empty list of names has no fence
            self._tenure.fenced = fence.FencedTransaction(db, transaction_id)

    def _set_note(self, db: Any, note: str | None) -> None:
        if not self._query(fence.wrap_connection(db), self._tenure.statements.set_note, note=note):
            raise self._lose_refused()

    def _hand_over(self, db: Any, successor: str | None) -> bool:
        conn = fence.wrap_connection(db)
        with self._hand_over_timeout(conn.raw):
            fence.require_autocommit(conn.is_in_transaction(), conn.raw)
            with self._handing_over():
                self._note_hand_over(self._query(conn, HAND_OVER, successor=successor))
            if not self._tenure.is_handed_over and not self._query(conn, IS_HELD):
                raise self._lose_refused()
        return self._tenure.is_handed_over

    def _note_hand_over(self, result: str | None) -> None:
        """Ends the renewals without a release, unless the lease was lost before."""
        if result and not self._tenure.loss_reason:
            self._tenure.note_hand_over()
            self._releases.start(self._tenure)

    @contextmanager
    def _hand_over_timeout(self, db: Any) -> Iterator[None]:
        """Surrounds a hand-over. If it takes too long, loses the lease and ends the connection."""
        tenure = self._tenure
        if not tenure.is_single:
            raise Error("hand_over() needs a single lease")
        self.check()

        def give_up() -> None:
            tenure.lose("it may have been handed over: no answer in time")
            disconnect()

        with fence.disconnector(db) as disconnect, tenure.hand_over_timeout(give_up):
            try:
                yield
            except Exception as error:
                if tenure.loss_reason and not isinstance(error, Lost):
                    raise self._loss() from error
                raise

    @contextmanager
    def _handing_over(self) -> Iterator[None]:
        """Surrounds the statement of a hand-over. An unknown outcome is a loss."""
        tenure = self._tenure
        tenure.begin_hand_over()
        try:
            yield
        except BaseException as error:
            if not sqlstate(error).startswith(_ROLLED_BACK):
                tenure.lose(f"it may have been handed over: {one_line(error)}")
            raise
        finally:
            tenure.end_hand_over()


class Lease(BaseLease):
    """A lease that is held, or several. `with lease:` releases them at the end.

    The object stands for one acquisition. `with` raises Error after the release, and while another
    thread or task is inside a block.

    The argument `db` of its methods is a connection of psycopg 3 or psycopg2,
    `django.db.connection`, or a Session or Connection of SQLAlchemy.
    """

    __module__ = "pg_lease"
    _current = ContextVar("pg_lease.Lease")

    def __enter__(self) -> "Lease":
        self._enter()
        self._tenure.threads.add(threading.get_ident())
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Releases the lease. Raises Lost if it was lost and the work has raised no error.

        An error of the work passes through. If the loss has caused it in a driver or framework,
        for example by a fence in SQL or by a cancel, `except Lost` catches it, too.
        """
        self._stop(error, may_block=True)
        self._tenure.may_return.wait()
        self._report_loss(error)

    def release(self) -> None:
        """Releases the lease, as the normal end of `with` does. A second call releases nothing.

        If a fenced transaction is still open, the lease is released after it, in the background.
        The call then returns at once if `fence` or `finish` has got that transaction last, and
        else after 0.2 s. In a run, call `finish` first.
        """
        self._require_outcome()
        self.__exit__(None, None, None)

    def sleep(self, time: Seconds) -> None:
        """Waits for that time, in seconds. Raises Lost as soon as the lease is lost."""
        until = clock() + seconds(time)
        self.check()
        while clock() < until:
            self._tenure.lost.wait(min(until, clock() + 1))
            self.check()

    def fence(self, db: Any) -> None:
        """Lets the transaction of `db` commit only before the next owner gets the lease.

        Call it first in the transaction that writes. Raises Lost if the lease is lost, and Error
        if `db` has no transaction.
        """
        self._fence(db)

    def finish(self, db: Any, detail: str | None = None) -> None:
        """Fences the transaction of `db`, and records the success of the run in it.

        So the writes of that transaction commit at most once for the key. If the transaction is
        rolled back, the run does not count as a success.
        """
        self._finish(db, detail)

    def set_note(self, db: Any, note: str | None) -> None:
        """Sets a text of at most 1000 bytes that all roles can read until the lease ends.

        It is in the view `leases`. None removes it. `db` needs the role that has taken the lease.
        Raises Lost if the lease is lost.
        """
        self._set_note(db, note)

    def hand_over(self, db: Any, successor: str | None = None) -> bool:
        """Gives the lease to the successor, or to the first in the queue.

        Call it between two steps of the work. `db` needs autocommit mode, and the role that has
        taken the lease. Returns true if the tenure is over, which is no loss. Returns false if the
        lease is still held. Raises Lost if the tenure had ended, or if the outcome is unknown.
        Without an answer for the ttl, or at most 10 s, the call ends the connection of `db`.
        """
        return self._hand_over(db, successor)

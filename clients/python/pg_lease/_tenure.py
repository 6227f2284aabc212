"""The state and deadline of one tenure, from the first attempt to the release.

Invariant: `is_lost` is true before the lease expires, provided that the clocks run at the same
rate. The TTL counts from when the last successful request was sent. A loss is final.
"""

import math
import os
import threading
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal
from uuid import UUID

from ._calls import AnyCall
from ._clock import Job, Latch, clock
from ._db.fence import FencedTransaction
from ._db.statements import ONE, SEVERAL, Statements, elements
from ._errors import ONE_ROLE, Error, one_line
from ._events import History, Kind
from ._place import Place
from ._process import Process
from ._recovery import RecoveryPeriod
from ._runs import Run
from ._timeouts import Timing, interval

Names = str | Iterable[str]

_RELEASE_ADVICE = "it must still be released, or renewals may keep others from acquiring it"

# The states are strings because the members of an Enum are slow to look up.
State = Literal["acquiring", "held", "lost", "releasing", "ended"]
IN_USE = ("held", "lost")  # The application may be running under the lease.
STOPPED = ("releasing", "ended")  # The application has stopped, or never got the lease.


def checked_names(name: Names) -> tuple[str, ...]:
    if isinstance(name, str):
        return (name,)
    if isinstance(name, (bytes, bytearray, memoryview)) or not isinstance(name, Iterable):
        raise TypeError(f"the name of a lease must be a str, not {type(name).__name__}")
    names = set(name)
    for each in names:
        if not isinstance(each, (str, int, UUID)):  # The server converts these types to text.
            raise TypeError(f"the name of a lease must be a str, not {type(each).__name__}")
    return tuple(sorted(names))


# Slots keep attribute access fast, despite the number of attributes.
@dataclass(slots=True, eq=False, repr=False)
class Tenure:
    """One owner's hold on a lease, or on several leases that were acquired together.

    The application's threads, the clock, the renewer and signal handlers all use it, so it cannot
    have a lock. Instead, only its own methods change `state`, and they call nothing between reading
    and writing it, so the interpreter cannot switch threads there.
    """

    names: tuple[str, ...]
    timing: Timing
    run: Run | None
    caller: object  # This thread or task requested the lease.
    process: Process
    is_single: bool = field(init=False)
    statements: Statements = field(init=False)
    owner: str = field(init=False)
    parameters: dict[str, Any] = field(init=False)  # All statements take these parameters.
    threads: set[int] = field(init=False)  # These threads have used the lease.
    keep: float | None = field(init=False)  # A delay makes this shorter than the option.
    schema: str = ""
    fenced: FencedTransaction | None = None  # This transaction was fenced most recently.
    last_error: BaseException | None = None  # The last attempt or renewal failed with this.
    recovery: RecoveryPeriod | None = None  # The last attempt was refused in this period.

    state: State = "acquiring"
    was_refused: bool = False  # The server has refused an attempt.
    was_held: bool = False  # The lease was granted, and its renewals started.
    was_used: bool = False  # The application received the lease.
    is_handed_over: bool = False
    may_hold: bool = False  # The server may have a lease for this owner.
    place: Place | None = None  # The server may have a place for this owner.
    in_doubt: list[AnyCall] = field(default_factory=list)  # These attempts may still be granted.
    releases_started: int = 0  # A signal can cause more than one release.
    release_is_running: bool = False  # A release has started, and will finish without its caller.
    loss_reason: str = ""  # This is empty unless the lease was lost, in whatever state.
    renewed: float = math.inf  # The last successful request was sent at this time.
    deadline: float = math.inf  # The lease is lost at this time, unless it is renewed.
    # close() and the program's exit wait for the release until then.
    close_waits_until: float = math.inf

    lost: Latch = field(default_factory=Latch)
    # Each of these latches is set when a log message or an `on_lost` callback has finished.
    notifications: list[Latch] = field(default_factory=list)
    # This latch is set when the caller need not wait for the release any longer.
    may_return: Latch = field(default_factory=Latch)
    ended: Latch = field(default_factory=Latch)  # This latch is set after the last statement.
    on_end: Job | None = None
    _history: History | None = None
    # Only one thread can pop the key, and that thread reports the loss.
    _once: dict[str, bool] = field(default_factory={"lose": True}.copy)
    # This lock is held until a hand-over has its result.
    _handing_over: threading.Lock = field(default_factory=threading.Lock)
    _refusal: str = ""  # A renewal was refused for this reason.

    def __post_init__(self) -> None:
        self.is_single = len(self.names) == 1
        if self.run and not self.is_single:
            raise ValueError("the options once and once_per need a single lease")
        self.statements = ONE if self.is_single else SEVERAL
        self.owner = self.process.new_owner()
        self.parameters = (
            {"name": self.names[0], "token": None}
            if self.is_single
            else {"names": list(self.names), "tokens": None}
        )
        self.parameters["owner"], self.parameters["ttl"] = self.owner, interval(self.timing.ttl)
        self.threads = {threading.get_ident()}
        self.keep = self.timing.keep

    @property
    def title(self) -> str:
        quoted = ", ".join(f'"{name}"' for name in self.names)
        return f"lease {quoted}" if self.is_single else f"leases {quoted}"

    @property
    def tokens(self) -> dict[str, int]:
        tokens = [self.parameters["token"]] if self.is_single else self.parameters["tokens"]
        return dict(zip(self.names, tokens, strict=True))

    @property
    def arrays(self) -> dict[str, Any]:
        """The parameters for a statement that takes arrays even for one lease."""
        return self.parameters | {"names": list(self.names), "tokens": list(self.tokens.values())}

    @property
    def expiry(self) -> float:
        return self.renewed + self.timing.ttl

    @property
    def is_local(self) -> bool:
        """Is false in a child of fork(), which has a copy of the lease but no renewer."""
        return self.process.pid == os.getpid()

    @property
    def is_handing_over(self) -> bool:
        return self._handing_over.locked()

    def may_have_open_fence(self) -> bool:
        return self.fenced is not None and self.fenced.seems_open()

    def report(self, kind: Kind, since: float) -> None:
        if events := self.process.events:
            if kind == "grant":
                self._history = History(self.tokens)
            if self._history:
                events.report(self._history, kind, clock() - since)

    def warn(self, message: str) -> None:
        """Logs without blocking. The release later waits briefly for the message to be written."""
        self.notifications.append(self.process.log.write(message))

    def is_lost(self) -> bool:
        if not self.loss_reason and clock() >= self.deadline:
            last_error = self.last_error
            reason = one_line(last_error) if last_error else "it could not be renewed in time"
            self.lose(reason, is_by_outage=True)
        return bool(self.loss_reason)

    def begin_attempt(self, call: AnyCall) -> None:
        """Must be called before any statement that can grant the lease."""
        self.may_hold = True
        self.parameters["token" if self.is_single else "tokens"] = None
        self.in_doubt.append(call)

    def note_grant(self, result: str, schema: str) -> None:
        self.schema, self.place = schema, None  # A grant removes the place.
        if self.is_single:
            self.parameters["token"] = int(result)
        else:
            self.parameters["tokens"] = [int(each) for each in elements(result) if each]

    def count_from(self, sent: float) -> None:
        """Restarts the TTL from the time when a successful request was sent."""
        self.renewed = sent
        if not self.is_lost() and self.state not in STOPPED:
            self.last_error = None
            self.deadline = sent + self.timing.time_until_loss
            self.process.clock.set(self.is_lost, self.deadline)

    def hold(self) -> None:
        """Enters the held state, unless the caller has just given up."""
        self.was_held = True
        if self.state == "acquiring":
            self.state = "lost" if self.loss_reason else "held"

    def note_hand_over(self) -> None:
        self.is_handed_over = True
        if self.state in IN_USE:
            self.state = "releasing"
        self.lost = Latch()

    def succeed(self) -> None:
        """Notes that the callback of a run has returned, or is recording its success itself."""
        if self.run and self.state not in STOPPED and not self.run.is_interrupted:
            self.run.failure = None

    def fail(self, error: BaseException) -> None:
        """Stores the application's error for the record of its run."""
        if self.run and self.state not in STOPPED:
            self.run.fail(error)

    def stop(self) -> None:
        """Enters the releasing state, because the application has stopped. It is safe to repeat."""
        if self.state not in STOPPED:
            if self.is_lost():
                self.lost.set()  # The thread that noticed the loss may not have signalled it yet.
            self.lost = Latch()  # A loss that the release discovers must not call `on_lost`.
            if self.state not in STOPPED:  # Another thread may have been faster.
                self.state = "releasing"
        self.deadline = math.inf
        self.process.clock.clear(self.is_lost)

    def end(self) -> None:
        """Enters the ended state, after the last statement. It is safe to repeat."""
        if on_end := self.on_end:
            on_end()
        self.state, self.on_end, self.caller = "ended", None, None
        self.ended.set()
        self.may_return.set()

    def lose(self, reason: str, is_by_outage: bool = False) -> None:
        """Signals a loss. The clock calls this, so it never blocks and starts no thread."""
        if self.is_handed_over or not self.is_local:
            return
        self.loss_reason = self.loss_reason or reason
        if self.state == "held":
            self.state = "lost"
        if self._once.pop("lose", False):
            message = f"lost {self.title}: {self.loss_reason}"
            if not is_by_outage:
                self.warn(message)
            elif written := self.process.log.warn("lose", f"{message}; {_RELEASE_ADVICE}"):
                self.notifications.append(written)
            self.report("loss", self.renewed)
            self.lost.set()

    def interrupt(self, reason: str) -> None:
        """Signals a loss because of a shutdown, although the server still has the lease."""
        if self.run and not self.is_lost():
            self.run.interrupt()
        self.lose(reason)

    def on_lost(self, call: Job) -> None:
        if self.state not in STOPPED:
            self.lost.then(lambda: self._notify(call))

    def _notify(self, call: Job) -> None:
        def job() -> None:
            try:
                call()
            finally:
                done.set()

        done = Latch()
        self.notifications.append(done)
        self.process.threads.submit(job)

    def lose_at_fence(self, reason: str) -> None:
        is_role_mismatch = "whose privileges" in reason  # The server's error detail says so.
        self.process.has_other_role |= is_role_mismatch
        self.lose(f"{reason}: {ONE_ROLE}" if is_role_mismatch else reason)

    def note_refusal(self, reason: str) -> None:
        """Handles a refused renewal. During a hand-over or record, it may not be a loss."""
        self._refusal = reason
        if not self.is_handing_over and self.state not in STOPPED:
            self.lose(reason)

    def begin_hand_over(self) -> None:
        if not self._handing_over.acquire(blocking=False):
            raise Error("another hand_over() has not returned yet")

    def end_hand_over(self) -> None:
        self._handing_over.release()
        if self._refusal:
            self.note_refusal(self._refusal)

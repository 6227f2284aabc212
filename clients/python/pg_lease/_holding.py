"""The state of one owner of a lease, or of several, from the first try to the release.

Invariant: `is_lost` is true before the lease expires, on clocks that run at the same rate. The time
counts from when the last renewal that succeeded was sent. A lease that is lost stays lost.
"""

import math
import os
import threading
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any
from uuid import UUID

from ._clock import Job, Latch
from ._errors import Error, log
from ._runs import Run
from ._statements import ONE, SEVERAL, elements
from ._times import Times, clock, interval

if TYPE_CHECKING:
    from ._parts import Parts

Names = str | Iterable[str]


def checked_names(name: Names) -> tuple[str, ...]:
    if isinstance(name, str):
        return (name,)
    if isinstance(name, (bytes, bytearray, memoryview)) or not isinstance(name, Iterable):
        raise TypeError(f"the name of a lease must be a str, not {type(name).__name__}")
    names = set(name)
    for each in names:
        if not isinstance(each, (str, int, UUID)):  # the server makes texts of these
            raise TypeError(f"the name of a lease must be a str, not {type(each).__name__}")
    if not names:
        log.warning("the list of names is empty, so the work runs without a lease")
    return tuple(sorted(names))


class Holding:
    def __init__(self, parts: "Parts", name: Names, times: Times, run: Run | None) -> None:
        self.names = checked_names(name)
        self.is_single = len(self.names) == 1
        if run and not self.is_single:
            raise ValueError("once and once_per need a single lease")
        self.parts = parts
        self.times = times
        self.run = run
        self.statements = ONE if self.is_single else SEVERAL
        self.owner = f"{parts.host}:{parts.pid}:{os.urandom(8).hex()}"
        self.parameters: dict[str, Any] = {  # that the statements have in common
            "name": self.names[0] if self.is_single else list(self.names),
            "owner": self.owner,
            "ttl": interval(times.ttl),
            "token": None,  # or a list of tokens
        }
        self.schema = ""
        self.taker: object = None  # the thread or task that has asked for the lease
        self.threads: set[int] = set()  # that have used the lease

        self.may_hold = False  # for all that the server has answered
        self.is_held = False  # or was, until the work ended
        self.is_stopped = False  # the work has ended
        self.is_handed_over = False
        self.why = ""  # the lease was lost
        self.renewed = math.inf  # when the last renewal that succeeded was sent
        self.stop_work_at = math.inf

        self.lost = Latch()
        self.tellers: list[Latch] = []  # the ends of the functions that the loss has started
        self.left = Latch()  # the caller need not wait any longer for the release
        self.ended = Latch()  # the library sends no more statements
        self._once = {"lose": True, "stop": True}  # pop() is atomic
        self._handing_over = threading.Lock()  # locked until the outcome is known
        self._is_refused = False  # a renewal has returned false

    @property
    def title(self) -> str:
        quoted = ", ".join(f'"{name}"' for name in self.names)
        return f"lease {quoted}" if self.is_single else f"leases {quoted}"

    @property
    def tokens(self) -> dict[str, int]:
        token = self.parameters["token"]
        return dict(zip(self.names, [token] if self.is_single else token, strict=True))

    @property
    def expiry(self) -> float:
        return self.renewed + self.times.ttl

    @property
    def is_here(self) -> bool:
        """False in a child of fork(), which has a copy of the lease but no renewer."""
        return self.parts.pid == os.getpid()

    def is_lost(self) -> bool:
        if not self.why and clock() >= self.stop_work_at:
            self.lose(self.parts.renewer.outage.message or "it was not renewed in time")
        return bool(self.why)

    def note_grant(self, answer: str, schema: str) -> None:
        self.schema = schema
        self.parameters["token"] = (
            int(answer) if self.is_single else [int(each) for each in elements(answer) if each]
        )

    def count_from(self, sent: float) -> None:
        self.renewed = sent
        if not self.is_lost() and not self.is_stopped:
            self.stop_work_at = sent + self.times.useful
            self.parts.clock.set(self.is_lost, self.stop_work_at)

    def stop(self) -> bool:
        """Notes the end of the work, and ends the renewals. Returns false the second time."""
        if not self._once.pop("stop", False):
            return False
        if self.is_lost():
            self.lost.set()  # the thread that has noticed the loss may not be that far
        self.lost = Latch()  # a loss that the release finds calls no function of the work
        self.is_stopped = True
        self.parts.renewer.remove(self)
        self.stop_work_at = math.inf
        self.parts.clock.clear(self.is_lost)
        return True

    def lose(self, why: str) -> None:
        """Tells the work. Does not wait, not even for the log."""
        if self.is_handed_over or not self.is_here:
            return
        self.why = self.why or why
        if self._once.pop("lose", False):
            self._tell(lambda: log.warning("lost %s: %s", self.title, self.why))
            self.lost.set()

    def on_lost(self, call: Job) -> None:
        if not self.is_stopped:
            self.lost.then(lambda: self._tell(call))

    def _tell(self, call: Job) -> None:
        def job() -> None:
            try:
                call()
            finally:
                done.set()

        done = Latch()
        self.tellers.append(done)
        self.parts.threads.submit(job)

    def note_refusal(self) -> None:
        """During a hand-over, only its answer tells whether a refused renewal is a loss."""
        self._is_refused = True
        if not self._handing_over.locked():
            self.lose("it has expired or was broken")

    def begin_hand_over(self) -> None:
        if not self._handing_over.acquire(blocking=False):
            raise Error("another hand_over() has not returned yet")

    def end_hand_over(self) -> None:
        self._handing_over.release()
        if self._is_refused:
            self.note_refusal()

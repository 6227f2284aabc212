"""Renews all leases of a Leases object in batches, in one thread and over one connection.

Invariant: a lease whose row is locked, or that the server refuses, costs no other lease.
Renewals go on after a loss by the clock, so no other owner starts beside work that stops slowly.
"""

import heapq
import math
import threading
from itertools import islice

from ._clock import Clock, Latch
from ._connections import Connections
from ._errors import sqlstate
from ._holding import Holding
from ._outage import Outage
from ._session import Session
from ._statements import NO_WAIT, ONE, RENEW_EACH, elements
from ._times import clock

_BATCH = 250
_BATCH_BEFORE_1_2 = 10  # each lease has its own statement there
_PAUSE = 0.2  # for a lease whose row is locked


class Renewer:
    def __init__(self, connections: Connections) -> None:
        self.outage = Outage(_PAUSE)
        self._connections = connections
        self._timer = Clock()  # not the clock of the losses, because a round waits for the server
        self._lock = threading.Lock()
        self._due: dict[Holding, float] = {}  # the time of each next renewal
        self._locked: set[Holding] = set()
        self._next = math.inf  # the next round
        self._session: Session | None = None  # during a round
        self._running: tuple[list[Holding], Latch] = ([], Latch())  # a batch, and its end

    def add(self, holding: Holding) -> None:
        due = holding.renewed + holding.times.renewal
        with self._lock:
            if not self._due:
                self.outage.end()
            self._due[holding] = due
            self._connections.is_reserving = True
            self._plan(due)
            if self._session:
                self._session.hurry(due)  # its limit may come from a much longer ttl

    def remove(self, holding: Holding) -> None:
        with self._lock:
            self._forget(holding)

    def wait_for_batch(self, holding: Holding) -> None:
        """Waits briefly for a batch with this lease, which locks the row."""
        batch, end = self._running
        if holding in batch:
            end.wait(clock() + 0.1)

    def close(self) -> None:
        self._timer.stop()

    def _forget(self, holding: Holding) -> None:
        self._due.pop(holding, None)
        self._locked.discard(holding)
        self._connections.is_reserving = bool(self._due)

    def _plan(self, at: float) -> None:
        if at < self._next:
            self._next = at
            self._timer.set(self._round, at)

    def _round(self) -> None:
        with self._lock:
            self._next = math.inf
            now = clock()
            for holding in [each for each in self._due if each.expiry <= now]:
                holding.may_hold = False
                self._forget(holding)
            due = self._due.copy()
        not_before = now + _PAUSE
        try:
            not_before = self._renew(list(due)) if min(due.values(), default=now) < now else now
        finally:
            with self._lock:
                self._plan(max(not_before, min(self._due.values(), default=math.inf)))
        self._connections.free_reserved()

    def _renew(self, holdings: list[Holding]) -> float:
        """Renews the leases that are due. Returns the earliest time of the next round."""
        shortest = min((each.times for each in holdings), key=lambda times: times.ttl)
        try:
            self._connections.use_reserved(self._send_batches, shortest, math.inf)
        except Exception as error:
            what = holdings[0].title if len(holdings) == 1 else f"{len(holdings)} leases"
            limit = min(each.stop_work_at for each in holdings)
            return self.outage.again(f"renew {what}", error, limit) if self._due else 0
        self.outage.end()
        return 0

    def _send_batches(self, session: Session) -> None:
        self._session = session
        try:
            while self._send_batch(session):
                pass
        finally:
            with self._lock:
                self._session = None

    def _send_batch(self, session: Session) -> bool:
        """Returns whether more leases may be due."""
        size = _BATCH if session.is_1_2 else _BATCH_BEFORE_1_2
        batch, silence = self._choose(size)
        if not batch:
            return False
        end = Latch()
        self._running = (batch, end)
        try:
            sent = clock()
            answers = iter(_ask(session, batch, silence))
            with self._lock:
                for holding in batch:
                    self._note(holding, set(islice(answers, len(holding.names))), sent)
        finally:
            self._running = ([], end)
            end.set()
        return len(batch) == size

    def _choose(self, size: int) -> tuple[list[Holding], float]:
        """Returns the most urgent leases, then locked ones. And the limit for the answer."""
        with self._lock:
            due, locked = self._due.copy(), self._locked.copy()
        now = clock()
        soon = [h for h, at in due.items() if at <= now + h.times.ttl / 12 and h not in locked]
        batch = heapq.nsmallest(size, soon, key=lambda holding: holding.stop_work_at)
        again = [holding for holding in locked if due[holding] <= now]
        batch += heapq.nsmallest(size - len(batch), again, key=due.__getitem__)
        return batch, min((holding.times.silence for holding in due), default=0)

    def _note(self, holding: Holding, answers: set[str | None], sent: float) -> None:
        if holding not in self._due:
            return
        if "f" in answers:
            holding.note_refusal()
        # Of several leases, the others are kept until the work ends.
        if answers == {"f"}:
            holding.may_hold = False
            self._forget(holding)
        elif None in answers:
            self._locked.add(holding)
            self._due[holding] = clock() + _PAUSE
        else:
            holding.count_from(sent)
            self._locked.discard(holding)
            self._due[holding] = sent + holding.times.renewal


def _ask(session: Session, batch: list[Holding], silence: float) -> list[str | None]:
    """Returns an answer for each name: "t", "f", or None if the lease is unchanged."""
    claims = [
        holding.parameters | {"name": name, "token": token}
        for holding in batch
        for name, token in holding.tokens.items()
    ]
    if session.is_1_2:
        arrays = {key: [claim[key] for claim in claims] for key in batch[0].parameters}
        try:
            return elements(session.ask(RENEW_EACH, arrays, clock() + silence))
        except Exception as error:
            # After an update, a session of a pooler can still have the library of version 1.1.
            if sqlstate(error) != "42883":
                raise
    return [_ask_before_1_2(session, claim, silence) for claim in claims]


def _ask_before_1_2(session: Session, claim: dict[str, object], silence: float) -> str | None:
    try:
        return session.ask(ONE.renew + NO_WAIT, claim, clock() + silence)
    except Exception as error:
        if sqlstate(error).startswith(("55P03", "22")):
            return None
        raise

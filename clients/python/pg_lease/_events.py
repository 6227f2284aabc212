"""Passes grants, releases, losses and renewals to the application's function `on_event`.

Invariant: the function has its own thread and a bounded queue, so it delays no other part.
Each grant that it gets is followed by exactly one last event, a release or a loss.
"""

import queue
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Literal

from ._clock import Job, Latch, start_thread
from ._errors import one_line
from ._log import Log

Kind = Literal["grant", "release", "loss", "renewal"]

_LAST = ("release", "loss")
_MAX_QUEUE = 30_000  # a grant, a renewal and a release of 10,000 leases


@dataclass(frozen=True, slots=True)
class Event:
    """What has happened to one lease.

    Each grant has exactly one last event: `release`, also for a hand-over, or `loss`.

    `latency` is in seconds. For a grant, it counts from the call, with its wait. For a release or
    a renewal, it is the time of the statement. For a loss, it counts from the last renewal that
    succeeded, or from the grant.
    """

    kind: Kind
    name: str
    token: int
    latency: float


@dataclass(slots=True)
class History:
    """The leases of one grant."""

    tokens: Mapping[str, int]
    is_over: bool = False  # the function has got the last event, or will get none


class Events:
    def __init__(self, on_event: Callable[[Event], object], log: Log) -> None:
        self._on_event = on_event
        self._log = log
        self._queue: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        start_thread(self._serve)

    def report(self, history: History, kind: Kind, latency: float) -> None:
        """Does not wait. A full queue drops renewals, and new grants with all their events."""
        if history.is_over:
            return
        if kind in _LAST or self._queue.qsize() < _MAX_QUEUE:
            self._queue.put(partial(self._deliver, history, kind, latency))
            return
        if kind == "grant":
            history.is_over = True
        self._log.warn("drop", "events are dropped, because on_event is too slow")

    def flush(self, until: float) -> None:
        """Waits until the function has got all events so far."""
        done = Latch()
        self._queue.put(done.set)
        done.wait(until)

    def close(self) -> None:
        self._queue.put(None)

    def _serve(self) -> None:
        while job := self._queue.get():
            job()

    def _deliver(self, history: History, kind: Kind, latency: float) -> None:
        """Decides here what is last, because several threads report without a lock."""
        if history.is_over:
            return
        history.is_over = kind in _LAST
        for name, token in history.tokens.items():
            try:
                self._on_event(Event(kind, str(name), token, latency))
            except BaseException as error:
                self._log.warn("on_event", f"on_event has failed: {one_line(error)}", error)

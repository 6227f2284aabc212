"""Delivers grants, releases, losses and renewals to the application's `on_event` callback.

Invariant: each grant that is delivered is followed by exactly one last event, a release or a loss.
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
_MAX_QUEUE = 30_000  # This is enough for a grant, a renewal and a release of 10,000 leases.


@dataclass(frozen=True, slots=True)
class Event:
    """Describes what happened to one lease. `on_event` receives these, for example for metrics.

    Each `grant` is followed by exactly one `release` or `loss`. A hand-over counts as a release.

    `latency` is in seconds. For a grant it is the duration of the call, including any wait. For a
    release or a renewal it is the duration of the statement. For a loss it is the time since the
    last successful renewal, or since the grant.
    """

    kind: Kind
    name: str
    token: int
    latency: float


OnEvent = Callable[[Event], object]


@dataclass(slots=True)
class History:
    """The leases of one acquisition, and whether their events have ended."""

    tokens: Mapping[str, int]
    is_over: bool = False  # The last event was delivered, or the grant was dropped.


class Events:
    """Calls `on_event` in its own thread, behind a bounded queue, so that it delays nothing.

    Any thread may report an event. The queue is thread-safe, so there is no lock.
    """

    def __init__(self, on_event: OnEvent, log: Log) -> None:
        self._on_event = on_event
        self._log = log
        self._queue: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        start_thread(self._serve)

    def report(self, history: History, kind: Kind, latency: float) -> None:
        """Queues an event. A full queue drops renewals, and new grants with all their events."""
        if history.is_over:
            return
        if kind in _LAST or self._queue.qsize() < _MAX_QUEUE:
            self._queue.put(partial(self._deliver, history, kind, latency))
            return
        if kind == "grant":
            history.is_over = True
        self._log.warn(
            "drop", "dropped an event, because on_event is too slow: avoid blocking in it"
        )

    def flush(self, until: float) -> None:
        """Waits until all events reported so far have been delivered."""
        done = Latch()
        self._queue.put(done.set)
        done.wait(until)

    def close(self) -> None:
        self._queue.put(None)

    def _serve(self) -> None:
        while job := self._queue.get():
            job()

    def _deliver(self, history: History, kind: Kind, latency: float) -> None:
        """Decides here which event is the last, because threads report without a lock."""
        if history.is_over:
            return
        history.is_over = kind in _LAST
        for name, token in history.tokens.items():
            try:
                self._on_event(Event(kind, str(name), token, latency))
            except BaseException as error:
                self._log.warn("on_event", f"on_event failed: {one_line(error)}", error)

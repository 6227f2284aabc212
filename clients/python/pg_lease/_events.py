"""Passes grants, releases, losses and renewals to the application's function `on_event`.

Invariant: the function has its own thread and a bounded queue, so it delays no other part.
"""

import queue
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Literal

from ._clock import Latch, start_thread
from ._errors import one_line
from ._log import Log

Kind = Literal["grant", "release", "loss", "renewal"]

_LONGEST_QUEUE = 30_000  # a grant, a renewal and a release of 10,000 leases


@dataclass(frozen=True, slots=True)
class Event:
    """What has happened to one lease.

    `latency` is in seconds. For a grant, it counts from the call, with its wait. For a release or
    a renewal, it is the time of the statement. For a loss, it counts from the last renewal that
    succeeded, or from the grant.
    """

    kind: Kind
    name: str
    token: int
    latency: float


class Events:
    def __init__(self, on_event: Callable[[Event], object], log: Log) -> None:
        self._on_event = on_event
        self._log = log
        self._queue: queue.SimpleQueue[Event | Latch | None] = queue.SimpleQueue()
        start_thread(self._deliver)

    def report(self, kind: Kind, tokens: Mapping[str, int], latency: float) -> None:
        """Does not wait, not even for the log."""
        for name, token in tokens.items():
            if self._queue.qsize() < _LONGEST_QUEUE:
                self._queue.put(Event(kind, str(name), token, latency))
            else:
                self._log.warn("drop", "events are dropped, because on_event is too slow")

    def flush(self, until: float) -> None:
        """Waits until the function has got all events so far."""
        done = Latch()
        self._queue.put(done)
        done.wait(until)

    def close(self) -> None:
        self._queue.put(None)

    def _deliver(self) -> None:
        while event := self._queue.get():
            if isinstance(event, Latch):
                event.set()
                continue
            try:
                self._on_event(event)
            except BaseException as error:
                self._log.warn("on_event", f"on_event has failed: {one_line(error)}", error)

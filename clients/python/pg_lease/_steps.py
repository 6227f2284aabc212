"""Runs a generator of steps, so that a loop with waits needs no thread of its own.

Invariant: the code between two steps never waits. It runs in the thread that has ended the last
step, which is a thread of the library or that of the generator's own caller.
"""

from collections.abc import Generator
from functools import partial
from typing import TypeVar

from ._clock import Clock, Latch

T = TypeVar("T")


class Step(Latch):
    """What a generator waits for. The latch tells its end."""

    __slots__ = ()

    def start(self, may_block: bool) -> None:
        """may_block: The step may do its work in this thread."""

    def abort(self) -> None:
        """Ends the step early, from any thread."""


Steps = Generator[Step, None, T]


def run(steps: Steps[None], may_block: bool = False) -> None:
    """Runs the steps until one has to be awaited. The others follow in the background."""
    for step in steps:
        step.start(may_block)
        if not step.is_set:
            step.then(partial(run, steps))
            return


class Pause(Step):
    """Lasts until a time, or until an earlier event."""

    __slots__ = ("_event", "_timer", "_until")

    def __init__(self, timer: Clock, until: float, event: Latch | None = None) -> None:
        super().__init__()
        self._timer = timer
        self._until = until
        self._event = event

    def start(self, may_block: bool) -> None:
        self._timer.set(self.set, self._until)
        if self._event:
            self._event.then(self.abort)
        if self._until == 0:  # another thread has called abort() meanwhile
            self.abort()

    def abort(self) -> None:
        self._until = 0
        self._timer.set(self.set, 0)

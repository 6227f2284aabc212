"""Runs a generator of steps, so that an acquisition or release needs no thread while it waits.

Invariant: the code between two steps never blocks. It runs in whichever thread completed the
previous step, which is a thread of the library or that of the generator's own caller.
"""

from collections.abc import Generator
from functools import partial

from ._clock import Clock, Latch


class Step(Latch):
    """Something that a generator waits for. The latch is set when the step is complete."""

    __slots__ = ()

    def start(self, may_block: bool) -> None:
        """Starts the step. With `may_block`, it may run in the calling thread."""

    def abort(self) -> None:
        """Ends the step early, from any thread."""


type Steps[T] = Generator[Step, None, T]


def run_steps(steps: Steps[None], may_block: bool = False) -> None:
    """Runs steps until one is incomplete. The remaining steps continue in the background."""
    for step in steps:
        step.start(may_block)
        if not step.is_set:
            step.then(partial(run_steps, steps))
            return


class Pause(Step):
    """A step that lasts until a deadline, or until an event if that comes first."""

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
        if self._until == 0:  # Another thread has called abort() in the meantime.
            self.abort()

    def abort(self) -> None:
        self._until = 0
        self._timer.set(self.set, 0)

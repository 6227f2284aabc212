"""The background threads, log and other state that the components of a Leases object share.

Invariant: a child of fork() creates its own, because it inherits none of the threads.
"""

import os
import random
import socket
import time

from ._clock import Clock
from ._events import Events, OnEvent
from ._log import Log
from ._recovery import Recovery
from ._workers import Workers


class Process:
    """The shared state of one Leases object in one process. Any thread uses it, without a lock."""

    def __init__(self, on_event: OnEvent | None) -> None:
        self.pid = os.getpid()
        # This clock only signals losses and times statements out, so that nothing can delay it.
        self.clock = Clock()
        self.timer = Clock()  # This one runs all other alarms.
        self.threads = Workers(self.timer)
        self.log = Log(self.timer, self.threads)
        self.events = Events(on_event, self.log) if on_event else None
        self.recovery = Recovery()
        # A fence has shown that the application's connections use another role than ours.
        self.has_other_role = False
        self._name = f"{socket.gethostname()}:{self.pid}"
        # os.urandom releases the GIL so briefly that no other thread gets it, yet all of them
        # restart their wait for it. A burst of calls would then starve the clock and the renewer.
        self._random = random.Random()

    def new_owner(self) -> str:
        """Includes the time, because processes restored from one snapshot share a random state."""
        return f"{self._name}:{self._random.getrandbits(64) ^ time.time_ns():016x}"

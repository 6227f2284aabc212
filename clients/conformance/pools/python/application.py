"""The application of ../README.md, with threads."""

import os
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pools import POOLS, login, tenant

from pg_lease import Leases


def tell(*words: str) -> None:
    os.write(1, f"{time.time():.6f} {' '.join(words)}\n".encode())


@contextmanager
def reported(request: str) -> Iterator[None]:
    try:
        yield
        tell("end", request, "done")
    except Exception as error:
        traceback.print_exc()
        tell("end", request, repr(error))


class Application:
    def __init__(self, pool: str) -> None:
        self.pool = POOLS[pool]()
        self.leases = Leases(self.pool.origin)
        self.gates: dict[str, threading.Event] = {}

    def serve(self, request: str, *steps: str) -> None:
        with reported(request):
            self.perform(iter(steps), None, None)

    def perform(self, steps: Iterator[str], lease: Any, db: Any) -> None:
        for step in steps:
            match step.split(":"):
                case ["lease", name, ttl, wait]:
                    if not self.leases.run(
                        name, lambda held: self.perform(steps, held, db), int(ttl), int(wait)
                    ):
                        raise RuntimeError("not acquired")
                case ["begin"]:
                    with self.pool.transaction() as begun:
                        self.perform(steps, lease, begun)
                case ["fence"]:
                    lease.fence(db)
                case ["pause", gate]:
                    tell("paused", gate)
                    self.gates.setdefault(gate, threading.Event()).wait()
                case ["resume", gate]:
                    self.gates.setdefault(gate, threading.Event()).set()
                case ["login", user]:
                    login["user"] = user
                    self.pool.evict()
                case ["tenant", name]:
                    tenant.set(name)
                case ["close"]:
                    self.pool.close()
                case _:
                    raise ValueError(step)


if __name__ == "__main__":
    application = Application(sys.argv[1])
    for line in sys.stdin:
        threading.Thread(target=application.serve, args=line.split(), daemon=True).start()

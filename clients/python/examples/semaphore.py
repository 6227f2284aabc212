"""A fair counting semaphore: at most `slots` callers, in all processes, are inside at a time."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from pg_lease import Lease, Leases


@contextmanager
def semaphore(leases: Leases, name: str, slots: int) -> Iterator[Lease]:
    with ExitStack() as stack:
        # Only the first caller in the queue tries the slots, so no later one can overtake it.
        with leases.acquire(f"{name}/queue") as turn:
            while True:
                attempts = (leases.try_acquire(f"{name}/{slot}") for slot in range(slots))
                if lease := next(filter(None, attempts), None):
                    stack.enter_context(lease)
                    break
                turn.sleep(0.1)
        yield lease

"""Takes a lease and works, as clients/conformance/README.md describes."""

import logging
import os
import select
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from common import GivenUp, OwnError, driver, names_in, outcome, tell, tokens_of, ttl
from many import Jobs
from pg_lease import Error, Lease, Leases, Lost

STEP = 0.005


class Child(BaseException):
    """Leaves all scopes of a forked child."""


class Input:
    def __init__(self) -> None:
        self.lines = 0

    def goes_on(self, seconds: float = STEP) -> bool:
        """Takes the time of a step."""
        if not select.select([0], [], [], seconds)[0]:
            return True
        read = os.read(0, 64)
        self.lines += read.count(b"\n")
        return bool(read)

    def takes_line(self) -> bool:
        self.lines -= 1 if (has_line := self.lines > 0) else 0
        return has_line


@contextmanager
def end_of_input_interrupts() -> Iterator[None]:
    """Ends the wait for the lease by a signal, as most programs are told to end."""

    def give_up(*_: object) -> None:
        raise GivenUp

    def watch() -> None:
        hangup = select.poll()
        hangup.register(0, 0)
        while not is_over.is_set():
            if hangup.poll(10):
                os.kill(os.getpid(), signal.SIGUSR1)
                return

    is_over = threading.Event()
    signal.signal(signal.SIGUSR1, give_up)
    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield
    finally:
        is_over.set()
        watcher.join()


def work(lease: Lease, steps: Input) -> None:
    while True:
        lease.check()
        tell("tick")
        if not steps.goes_on():
            return


def blind(lease: Lease, steps: Input) -> None:
    while steps.goes_on():
        pass


def block(lease: Lease, steps: Input) -> None:
    lease.check()
    tell("tick")
    time.sleep(ttl)
    work(lease, steps)


def slow(lease: Lease, steps: Input) -> None:
    try:
        work(lease, steps)
    except Lost:
        while steps.goes_on():
            tell("late")
        raise


def fail(lease: Lease, steps: Input) -> None:
    with suppress(Lost):
        work(lease, steps)
    raise OwnError


def fence(lease: Lease, steps: Input) -> None:
    is_told = threading.Event()

    def told() -> None:
        tell("told")
        is_told.set()

    lease.on_lost(told)
    db = driver.connect("")
    while steps.goes_on():
        if steps.takes_line():
            try:
                lease.fence(db)
            except Lost:
                is_told.wait(1)
                raise
            for token in lease.tokens.values():
                db.cursor().execute("INSERT INTO written VALUES (%s)", (token,))
            db.commit()
            tell("wrote")


def note(lease: Lease, steps: Input) -> None:
    db = driver.connect("")
    db.autocommit = True
    while steps.goes_on():
        if steps.takes_line():
            lease.set_note(db, os.environ["PROBE_NOTE"])
            tell("noted")


def autocommit(lease: Lease, steps: Input) -> None:
    db = driver.connect("")
    db.autocommit = True
    try:
        lease.fence(db)
    except Error:
        tell("refused")
    work(lease, steps)


def query(lease: Lease, steps: Input) -> None:
    db = driver.connect("")
    lease.on_lost(db.cancel)
    with suppress(driver.Error):
        db.cursor().execute("SELECT pg_sleep(20)")
    tell("ended")


def twice(lease: Lease, steps: Input) -> None:
    for each in (leases, Leases()):
        tell("second", "held" if each.try_acquire(lease.name, ttl) else "busy")
    child = os.fork()
    if not child:
        raise Child
    os.waitpid(child, 0)
    tell("forked")
    work(lease, steps)


def hold(
    names: str | list[str],
    wait: str | None,
    work: Callable[[Lease, Input], None],
    keep: float | None,
) -> bool:
    """Returns false if the lease was not acquired. Without a time to wait, tries once."""

    def begin(lease: Lease) -> None:
        tell("held", tokens_of(lease))
        work(lease, Input())

    if not wait:
        return leases.run(names, begin, ttl, keep=keep)
    with end_of_input_interrupts():
        lease = leases.acquire(names, ttl, None if wait == "forever" else float(wait), keep=keep)
    with lease:
        begin(lease)
    return True


def many() -> None:
    Jobs().serve()


def numbers() -> str:
    from pg_lease._timeouts import Timing

    timing = Timing.checked(ttl, None, None, None)
    renewal = (timing.renewal_interval, timing.renewal_timeout, timing.renewal_connect_timeout)
    each = (timing.grace, timing.margin, *renewal)
    return " ".join(str(int(round(value * 1e6, 3))) for value in each)


def main(modes: dict[str, Any], hold: Callable[[Any, str | None, Any, float | None], bool]) -> None:
    mode, name, _, *wait = sys.argv[1:]
    if mode == "numbers":
        tell("numbers", numbers())
        return
    logging.basicConfig(format="%(created).6f %(message)s")
    if mode == "many":
        modes[mode]()
    keep = float(os.environ["PROBE_KEEP"]) if "PROBE_KEEP" in os.environ else None
    with suppress(Child):
        tell(outcome(lambda: hold(names_in(name), wait[0] if wait else None, modes[mode], keep)))


if __name__ == "__main__":
    leases = Leases()
    main(globals(), hold)

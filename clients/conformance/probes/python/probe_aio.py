"""Takes a lease and works, as clients/conformance/README.md describes, in an event loop."""

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

import psycopg

from common import GivenUp, OwnError, tell, tokens_of, ttl
from many_aio import serve
from pg_lease import Error, Lost
from pg_lease.aio import Lease, Leases
from probe import STEP, Input, main


async def goes_on(steps: Input) -> bool:
    """Takes the time of a step."""
    await asyncio.sleep(STEP)
    return steps.goes_on(0)


async def work(lease: Lease, steps: Input) -> None:
    while True:
        lease.check()
        tell("tick")
        if not await goes_on(steps):
            return


async def blind(lease: Lease, steps: Input) -> None:
    while await goes_on(steps):
        pass


async def block(lease: Lease, steps: Input) -> None:
    lease.check()
    tell("tick")
    time.sleep(ttl)
    await work(lease, steps)


async def slow(lease: Lease, steps: Input) -> None:
    try:
        await work(lease, steps)
    except Lost, asyncio.CancelledError:
        while await goes_on(steps):
            tell("late")
        raise


async def fail(lease: Lease, steps: Input) -> None:
    with suppress(Lost, asyncio.CancelledError):
        await work(lease, steps)
    raise OwnError


async def fence(lease: Lease, steps: Input) -> None:
    is_told = threading.Event()

    def told() -> None:
        tell("told")
        is_told.set()

    lease.on_lost(told)
    db = await psycopg.AsyncConnection.connect("")
    while await goes_on(steps):
        if steps.takes_line():
            try:
                await lease.fence(db)
            except Lost:
                is_told.wait(1)
                raise
            for token in lease.tokens.values():
                await db.execute("INSERT INTO written VALUES (%s)", (token,))
            await db.commit()
            tell("wrote")


async def note(lease: Lease, steps: Input) -> None:
    db = await psycopg.AsyncConnection.connect("", autocommit=True)
    while await goes_on(steps):
        if steps.takes_line():
            await lease.set_note(db, os.environ["PROBE_NOTE"])
            tell("noted")


async def autocommit(lease: Lease, steps: Input) -> None:
    db = await psycopg.AsyncConnection.connect("", autocommit=True)
    try:
        await lease.fence(db)
    except Error:
        tell("refused")
    await work(lease, steps)


async def query(lease: Lease, steps: Input) -> None:
    db = await psycopg.AsyncConnection.connect("")
    try:
        await db.execute("SELECT pg_sleep(20)")
    finally:
        tell("ended")


async def twice(lease: Lease, steps: Input) -> None:
    for each in (leases, Leases()):
        tell("second", "held" if await each.try_acquire(lease.name, ttl) else "busy")
    await work(lease, steps)


async def acquire(names: str | list[str], wait: str, keep: float | None) -> Lease:
    """Cancels the wait when the input ends."""
    limit = None if wait == "forever" else float(wait)
    task = asyncio.create_task(leases.acquire(names, ttl, limit, keep=keep))
    steps = Input()
    while not task.done():
        if not steps.goes_on(0):
            task.cancel()
            await asyncio.wait([task])
            if task.cancelled():
                raise GivenUp
        await asyncio.wait([task], timeout=STEP)
    return await task


async def hold(
    names: str | list[str],
    wait: str | None,
    work: Callable[[Lease, Input], Awaitable[None]],
    keep: float | None,
) -> bool:
    async def begin(lease: Lease) -> None:
        tell("held", tokens_of(lease))
        await work(lease, Input())

    if not wait:
        return await leases.run(names, begin, ttl, keep=keep)
    async with await acquire(names, wait, keep) as lease:
        await begin(lease)
    return True


def many() -> None:
    asyncio.run(serve())


if __name__ == "__main__":
    leases = Leases()
    main(globals(), lambda *how: asyncio.run(hold(*how)))

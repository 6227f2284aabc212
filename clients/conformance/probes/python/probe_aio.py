"""Takes a lease and works, as clients/conformance/README.md describes, in an event loop."""

import asyncio
import os
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

import psycopg

from pg_lease import Error, Lost
from pg_lease.aio import Lease, Leases
from probe import (
    STEP,
    GivenUp,
    Input,
    OwnError,
    limits,
    main,
    names_in,
    options_in,
    outcome,
    tell,
    tell_of_job,
    tell_tokens,
    ttl,
)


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
    except (Lost, asyncio.CancelledError):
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
        tell_tokens(lease)
        await work(lease, Input())

    if not wait:
        return await leases.run(names, begin, ttl, keep=keep)
    async with await acquire(names, wait, keep) as lease:
        await begin(lease)
    return True


async def obey(order: str, lease: Lease) -> None:
    if order == "fail":
        raise OwnError("the work failed")
    if order == "release":
        await lease.release()
    elif order == "nest":
        await leases.run(lease.name, lambda _: asyncio.sleep(0), ttl, 1)
    else:
        async with await psycopg.AsyncConnection.connect("", autocommit=order != "finish") as db:
            if order == "hand_over":
                await lease.hand_over(db)
            else:
                await db.execute("INSERT INTO written VALUES (%s)", (lease.token,))
                await lease.finish(db)


def many() -> None:
    def start(job: str, name: str, *options: str) -> None:
        async def work(lease: Lease) -> None:
            tell_of_job(job, lease)
            while True:
                with suppress(asyncio.CancelledError):
                    if (order := await orders[job].get()) == "return":
                        return
                    await obey(order, lease)
                    tell("did", job)

        orders[job] = asyncio.Queue()
        call = leases.run(names_in(name), work, **options_in([*options]))
        result = asyncio.run_coroutine_threadsafe(call, loop)
        result.add_done_callback(lambda _: tell("end", job, outcome(result.result)))

    orders: dict[str, asyncio.Queue[str]] = {}
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever).start()
    for order, *words in map(str.split, sys.stdin):
        if order == "run":
            start(*words)
        elif order == "close":
            closing = asyncio.run_coroutine_threadsafe(leases.close(), loop)
            closing.add_done_callback(lambda _: tell("closed"))
        else:
            loop.call_soon_threadsafe(orders[words[0]].put_nowait, order)


if __name__ == "__main__":
    leases = Leases(**limits())
    main(globals(), lambda *how: asyncio.run(hold(*how)))

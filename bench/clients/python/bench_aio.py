"""The program of ../README.md for asyncio. The Redis lock is that of redis.asyncio."""

import asyncio
import gc
import os
import random
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial

import psycopg
import redis.asyncio

from bench import (
    LONGEST_SLEEP,
    REQUEST_WAIT,
    SHEDLOCK_RELEASE,
    SHEDLOCK_TAKE,
    TTL,
    contender,
    name_for,
    workers,
)
from pg_lease.aio import Leases

Body = Callable[[], Awaitable[object]]
Locked = Callable[[int, str, Body, float | None], Awaitable[bool]]

leases = Leases()


async def library() -> Locked:
    async def locked(worker: int, name: str, body: Body, wait: float | None) -> bool:
        return await leases.run(name, lambda _: body(), wait=wait)

    return locked


async def with_redis() -> Locked:
    async def locked(worker: int, name: str, body: Body, wait: float | None) -> bool:
        lock = client.lock(name, timeout=TTL)
        if not await lock.acquire(blocking=wait != 0, blocking_timeout=wait):
            return False
        await body()
        await lock.release()
        return True

    client = redis.asyncio.Redis.from_url(os.environ["REDIS_URL"], max_connections=workers)
    return locked


async def shedlock() -> Locked:
    async def locked(worker: int, name: str, body: Body, wait: float | None) -> bool:
        db, claim = connections[worker], {"name": name, "owner": f"worker {worker}"}
        if not (await db.execute(SHEDLOCK_TAKE, claim)).rowcount:
            return False
        await body()
        return (await db.execute(SHEDLOCK_RELEASE, claim)).rowcount == 1

    connections = [await psycopg.AsyncConnection.connect(autocommit=True) for _ in range(workers)]
    return locked


async def nothing() -> None:
    pass


async def measure(locked: Locked, case: str, seconds: float) -> str:
    async def take_turn(called: float) -> None:
        waits.append(time.monotonic() - called)
        await asyncio.sleep(0.001)

    async def repeat(worker: int) -> int:
        calls = 0
        while (now := time.monotonic()) < began + seconds:
            body: Body = partial(take_turn, now) if case == "queue" else nothing
            wait = None if case == "queue" else 0
            if not await locked(worker, name_for(case, worker), body, wait):
                raise RuntimeError("a call got no lock")
            calls += 1
        return calls

    began, waits = time.monotonic(), [0.0]
    calls = sum(await asyncio.gather(*map(repeat, range(workers))))
    return f"{calls} {time.monotonic() - began} {max(waits)}"


async def measure_requests(locked: Locked, seconds: float) -> str:
    async def sleep(worker: int) -> None:
        began = time.monotonic()
        await asyncio.sleep(random.uniform(0, LONGEST_SLEEP))
        slept[worker] = time.monotonic() - began

    async def repeat(worker: int) -> None:
        name = name_for("known", worker)
        while time.monotonic() < end:
            await sleep(worker)
            began = time.monotonic()
            if not await locked(worker, name, partial(sleep, worker), REQUEST_WAIT):
                raise RuntimeError("a call got no lock")
            times.append(time.monotonic() - began - slept[worker])

    end, slept = time.monotonic() + seconds, [0.0] * workers
    times: list[float] = []
    await asyncio.gather(*map(repeat, range(workers)))
    return " ".join(map(str, [len(times), sum(times), *times]))


async def main() -> None:
    locked = await {"library": library, "redis": with_redis, "shedlock": shedlock}[contender]()
    held = []
    for order, amount in map(str.split, sys.stdin):
        if order == "hold":
            held += [await leases.acquire(f"held{number}", wait=0) for number in range(int(amount))]
            gc.collect()
            print("held", flush=True)
        elif order == "request":
            print(await measure_requests(locked, float(amount)), flush=True)
        else:
            print(await measure(locked, order, float(amount)), flush=True)
    os._exit(0)


asyncio.run(main())

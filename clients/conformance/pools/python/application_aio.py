"""The application of ../README.md, with asyncio and an AsyncConnectionPool."""

import asyncio
import sys
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from application import reported, tell
from pools import HAS_HOOK, PATIENCE, QUERY, SIZE, login, tenant, unprepared
from psycopg_pool import AsyncConnectionPool

from pg_lease import aio


async def require_tenant(_: object) -> None:
    tenant.get()


pool = AsyncConnectionPool(
    kwargs=lambda: login | unprepared,
    check=require_tenant if HAS_HOOK else None,
    min_size=1,
    max_size=SIZE,
    timeout=PATIENCE,
    open=False,
)
leases = aio.Leases(pool)
gates: dict[str, asyncio.Event] = defaultdict(asyncio.Event)


async def perform(steps: Iterator[str], lease: Any, db: Any) -> None:
    for step in steps:
        match step.split(":"):
            case ["lease", name, ttl, wait]:
                if not await leases.run(
                    name, lambda held: perform(steps, held, db), int(ttl), int(wait)
                ):
                    raise RuntimeError("not acquired")
            case ["begin"]:
                async with pool.connection() as begun:
                    await begun.execute(QUERY)
                    await perform(steps, lease, begun)
            case ["fence"]:
                await lease.fence(db)
            case ["pause", gate]:
                tell("paused", gate)
                await gates[gate].wait()
            case ["resume", gate]:
                gates[gate].set()
            case ["login", user]:
                login["user"] = user
                await pool.drain()
            case ["tenant", name]:
                tenant.set(name)
            case ["close"]:
                await pool.close()
            case _:
                raise ValueError(step)


async def serve(request: str, *steps: str) -> None:
    with reported(request):
        await perform(iter(steps), None, None)


async def main() -> None:
    async with pool, asyncio.TaskGroup() as requests:
        while line := await asyncio.to_thread(sys.stdin.readline):
            requests.create_task(serve(*line.split()))


asyncio.run(main())

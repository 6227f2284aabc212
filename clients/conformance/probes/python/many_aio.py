"""The mode `many` of clients/conformance/README.md, in an event loop."""

import asyncio
import importlib
import os
import signal
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

import psycopg

from common import OwnError, names_in, outcome, tell, ttl
from many import POOL_SIZE, check, options_in, settings, tell_of_job
from pg_lease import Lost
from pg_lease.aio import Lease, Leases


class Jobs:
    def __init__(self, pool: Any) -> None:
        self.pool = pool
        self.leases = Leases(pool or "", **settings())
        self.orders: dict[str, asyncio.Queue[str]] = {}
        self.transactions: dict[str, psycopg.AsyncConnection[Any]] = {}
        self.tasks: dict[str, asyncio.Future[Any]] = {}

    def read(self, loop: asyncio.AbstractEventLoop) -> None:
        for words in map(str.split, sys.stdin):
            loop.call_soon_threadsafe(partial(self.dispatch, *words))
        os._exit(0)

    def dispatch(self, order: str, job: str = "", *words: str) -> None:
        if order in ("run", "schedule", "acquire", "borrow", "release_all"):
            self.start(job, partial(getattr(self, order), job, *words))
        elif order == "cancel":
            self.tasks[job].cancel()
        elif order == "commit":
            self.tasks[f"commit {job}"] = asyncio.ensure_future(self.commit(job))
        elif order == "shut_down":
            self.tasks[order] = asyncio.ensure_future(self.leases.close())
            self.tasks[order].add_done_callback(lambda _: os._exit(0))
        elif order == "close":
            self.tasks[job] = asyncio.ensure_future(self.leases.close())
            self.tasks[job].add_done_callback(lambda _: tell("closed"))
        else:
            self.orders[job].put_nowait(order)

    def start(self, job: str, call: Callable[[], Awaitable[bool]]) -> None:
        self.orders[job] = asyncio.Queue()
        self.tasks[job] = asyncio.ensure_future(call())
        self.tasks[job].add_done_callback(
            lambda task: tell("end", job, "busy" if task.cancelled() else outcome(task.result))
        )

    async def run(self, job: str, name: str, *options: str) -> bool:
        async def work(lease: Lease) -> None:
            tell_of_job(job, lease)
            while True:
                with suppress(asyncio.CancelledError):
                    return await self.follow_orders(job, lease)

        return await self.leases.run(names_in(name), work, **options_in([*options]))

    async def schedule(self, job: str, name: str, *options: str) -> bool:
        async def work(lease: Lease) -> None:
            tell_of_job(job, lease)
            await self.follow_orders(job, lease)

        with suppress(asyncio.CancelledError):
            await self.leases.schedule(name, work, **options_in([*options]))
        return True

    async def follow_orders(self, job: str, lease: Lease) -> None:
        while (order := await self.orders[job].get()) != "return":
            await self.obey(job, order, lease)
            tell("did", job)

    async def acquire(self, job: str, name: str, *options: str) -> bool:
        async with self.leases.acquire(names_in(name), **options_in([*options])):
            return True

    async def obey(self, job: str, order: str, lease: Lease) -> None:
        if order == "fail":
            raise OwnError("the work failed")
        if order == "check":
            check(job, lease)
        elif order == "release":
            await lease.release()
        elif order == "nest":
            await self.leases.run(lease.name, lambda _: asyncio.sleep(0), ttl, 1)
        elif order == "await":
            await self.leases.run("inner", lambda _: asyncio.sleep(0), ttl, 60)
        elif order == "fence":
            db = self.transactions[job] = await psycopg.AsyncConnection.connect()
            await (lease.finish(db) if lease.run_key else lease.fence(db))
        else:
            async with await psycopg.AsyncConnection.connect(autocommit=order != "finish") as db:
                if order == "hand_over":
                    await lease.hand_over(db)
                elif order == "note":
                    with suppress(Lost):
                        await lease.set_note(db, "note")
                else:
                    await db.execute("INSERT INTO written VALUES (%s)", (lease.token,))
                    await lease.finish(db)

    async def release_all(self, owner: str) -> bool:
        await self.leases.release_all(owner)
        return True

    async def commit(self, job: str) -> None:
        async with self.transactions.pop(job) as db:
            await db.commit()

    async def borrow(self, job: str) -> bool:
        db = await self.pool.getconn()
        tell("held", job)
        await self.orders[job].get()
        await self.pool.putconn(db)
        return True


async def serve() -> None:
    pool = None
    if POOL_SIZE:
        pools = importlib.import_module("psycopg_pool")
        pool = pools.AsyncConnectionPool(min_size=POOL_SIZE, open=False)
        await pool.open(wait=True)
    jobs, loop = Jobs(pool), asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, jobs.dispatch, "shut_down")
    threading.Thread(target=jobs.read, args=[loop]).start()
    tell("ready")
    await asyncio.Future()

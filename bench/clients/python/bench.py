"""The program of ../README.md for threads. The Redis lock is that of redis-py."""

import gc
import itertools
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import psycopg
import redis

from pg_lease import Leases

TTL = 30
SHEDLOCK_TAKE = """UPDATE shedlock SET lock_until = clock_timestamp() + '30 s',
    locked_at = clock_timestamp(), locked_by = %(owner)s
    WHERE name = %(name)s AND lock_until <= clock_timestamp()"""
SHEDLOCK_RELEASE = """UPDATE shedlock SET lock_until = clock_timestamp()
    WHERE name = %(name)s AND locked_by = %(owner)s"""

# Gets the worker, the name, the body and whether to wait. Returns whether it got the lock.
Locked = Callable[[int, str, Callable[[], object], bool], bool]

contender, workers = sys.argv[1], int(sys.argv[2])
_orders = itertools.count()
_prefix = f"order {os.getpid()}"


def name_for(case: str, worker: int) -> str:
    if case == "known":
        return f"job {worker}"
    return f"{_prefix} {next(_orders)}" if case == "new" else "turn"


def library() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], waits: bool) -> bool:
        return leases.run(name, lambda _: body(), wait=None if waits else 0)

    return locked


def with_redis() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], waits: bool) -> bool:
        lock = client.lock(name, timeout=TTL)
        if not lock.acquire(blocking=waits):
            return False
        body()
        lock.release()
        return True

    client = redis.Redis.from_url(os.environ["REDIS_URL"], max_connections=workers)
    return locked


def shedlock() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], waits: bool) -> bool:
        db, claim = connections[worker], {"name": name, "owner": f"worker {worker}"}
        if not db.execute(SHEDLOCK_TAKE, claim).rowcount:
            return False
        body()
        return db.execute(SHEDLOCK_RELEASE, claim).rowcount == 1

    connections = [psycopg.connect(autocommit=True) for _ in range(workers)]
    return locked


def measure(locked: Locked, case: str, seconds: float) -> str:
    def take_turn(called: float) -> None:
        waits.append(time.monotonic() - called)
        time.sleep(0.001)

    def repeat(worker: int) -> int:
        calls = 0
        while (now := time.monotonic()) < began + seconds:
            body = partial(take_turn, now) if case == "queue" else lambda: None
            if not locked(worker, name_for(case, worker), body, case == "queue"):
                raise RuntimeError("a call got no lock")
            calls += 1
        return calls

    began, waits = time.monotonic(), [0.0]
    with ThreadPoolExecutor(workers) as pool:
        calls = sum(pool.map(repeat, range(workers)))
    return f"{calls} {time.monotonic() - began} {max(waits)}"


if __name__ == "__main__":
    leases, held = Leases(), []
    locked = {"library": library, "redis": with_redis, "shedlock": shedlock}[contender]()
    for order, amount in map(str.split, sys.stdin):
        if order == "hold":
            held += [leases.acquire(f"held{number}", wait=0) for number in range(int(amount))]
            gc.collect()
        print("held" if order == "hold" else measure(locked, order, float(amount)), flush=True)
    os._exit(0)

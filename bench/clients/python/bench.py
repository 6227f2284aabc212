"""The program of ../README.md for threads. The Redis lock is that of redis-py."""

import gc
import itertools
import os
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import psycopg
import redis

from pg_lease import Leases

TTL = 30
REQUEST_WAIT = 10
LONGEST_SLEEP = 0.02
SHEDLOCK_TAKE = """UPDATE shedlock SET lock_until = clock_timestamp() + '30 s',
    locked_at = clock_timestamp(), locked_by = %(owner)s
    WHERE name = %(name)s AND lock_until <= clock_timestamp()"""
SHEDLOCK_RELEASE = """UPDATE shedlock SET lock_until = clock_timestamp()
    WHERE name = %(name)s AND locked_by = %(owner)s"""

# Gets the worker, the name, the body and the wait in seconds, which is None for no limit.
# Returns whether it got the lock.
Locked = Callable[[int, str, Callable[[], object], float | None], bool]

contender, workers = sys.argv[1], int(sys.argv[2])
_orders = itertools.count()
_prefix = f"order {os.getpid()}"


def name_for(case: str, worker: int) -> str:
    if case == "known":
        return f"job {worker}"
    return f"{_prefix} {next(_orders)}" if case == "new" else "turn"


def library() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], wait: float | None) -> bool:
        return leases.run(name, lambda _: body(), wait=wait)

    return locked


def with_redis() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], wait: float | None) -> bool:
        lock = client.lock(name, timeout=TTL)
        if not lock.acquire(blocking=wait != 0, blocking_timeout=wait):
            return False
        body()
        lock.release()
        return True

    client = redis.Redis.from_url(os.environ["REDIS_URL"], max_connections=workers)
    return locked


def shedlock() -> Locked:
    def locked(worker: int, name: str, body: Callable[[], object], wait: float | None) -> bool:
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
            if not locked(worker, name_for(case, worker), body, None if case == "queue" else 0):
                raise RuntimeError("a call got no lock")
            calls += 1
        return calls

    began, waits = time.monotonic(), [0.0]
    with ThreadPoolExecutor(workers) as pool:
        calls = sum(pool.map(repeat, range(workers)))
    return f"{calls} {time.monotonic() - began} {max(waits)}"


def measure_requests(locked: Locked, seconds: float) -> str:
    def sleep(worker: int) -> None:
        began = time.monotonic()
        time.sleep(random.uniform(0, LONGEST_SLEEP))
        slept[worker] = time.monotonic() - began

    def repeat(worker: int) -> None:
        while time.monotonic() < end:
            sleep(worker)
            began = time.monotonic()
            if not locked(worker, name_for("known", worker), partial(sleep, worker), REQUEST_WAIT):
                raise RuntimeError("a call got no lock")
            times.append(time.monotonic() - began - slept[worker])

    end, slept = time.monotonic() + seconds, [0.0] * workers
    times: list[float] = []
    with ThreadPoolExecutor(workers) as pool:
        list(pool.map(repeat, range(workers)))
    return " ".join(map(str, [len(times), sum(times), *times]))


if __name__ == "__main__":
    leases, held = Leases(), []
    locked = {"library": library, "redis": with_redis, "shedlock": shedlock}[contender]()
    for order, amount in map(str.split, sys.stdin):
        if order == "hold":
            held += [leases.acquire(f"held{number}", wait=0) for number in range(int(amount))]
            gc.collect()
            print("held", flush=True)
        elif order == "request":
            print(measure_requests(locked, float(amount)), flush=True)
        else:
            print(measure(locked, order, float(amount)), flush=True)
    os._exit(0)

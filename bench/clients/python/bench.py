"""The Python contenders of the benchmark. ../README.md has the protocol."""

import gc
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial

import psycopg
import redis

from pg_lease import Lease, Leases

Body = Callable[[], object]
MAIN = -1  # in place of the number of a worker

leases = Leases()


@cache
def connection_of(worker: int) -> psycopg.Connection:
    return psycopg.connect(autocommit=True)


@cache
def redis_client() -> redis.Redis:
    return redis.Redis.from_url(os.environ["REDIS_URL"])


def with_library(worker: int, name: str, body: Body) -> bool:
    return leases.run(name, lambda _: body())


def with_sql(worker: int, name: str, body: Body) -> bool:
    db, claim = connection_of(worker), (name, f"worker {worker}")
    if db.execute("SELECT lease_try(%s, %s, '30 s')", claim).fetchone() != (True,):
        return False
    body()
    db.execute("SELECT lease_release(%s, %s)", claim).fetchone()
    return True


def with_redis(worker: int, name: str, body: Body) -> bool:
    lock = redis_client().lock(name, timeout=30)
    if not lock.acquire(blocking=False):
        return False
    body()
    lock.release()
    return True


CONTENDERS = {"library": with_library, "sql": with_sql, "redis": with_redis}


def nothing() -> None:
    pass


def measure(case: str, contender: str, workers: int, seconds: float) -> str:
    def repeat(worker: int, until: float) -> list[bool]:
        body = partial(locked, worker, f"b{worker}", nothing) if case == "nested" else nothing
        results = []
        while time.monotonic() < until:
            results.append(locked(worker, f"a{worker}", body))
        return results

    def run() -> None:
        began = time.monotonic()
        with ThreadPoolExecutor(workers) as pool:
            each = list(pool.map(partial(repeat, until=began + seconds), range(workers)))
        answers.append(f"{sum(map(len, each))} {sum(map(sum, each))} {time.monotonic() - began}")

    locked = CONTENDERS[contender]
    answers: list[str] = []
    if case == "failed":
        locked(MAIN, "a0", run)
    else:
        run()
    return answers[0]


held: list[Lease] = []
gc.collect()
print(os.getpid(), *CONTENDERS, flush=True)
for case, *words in map(str.split, sys.stdin):
    if case == "hold":
        held += [leases.acquire(f"held{number}", wait=0) for number in range(int(words[0]))]
        gc.collect()
        print("held", flush=True)
    else:
        print(measure(case, words[0], int(words[1]), float(words[2])), flush=True)
for lease in held:
    lease.release()

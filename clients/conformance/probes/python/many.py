"""The mode `many` of clients/conformance/README.md, with threads."""

import importlib
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

from common import GivenUp, OwnError, complain, driver, names_in, outcome, tell, tokens_of, ttl
from pg_lease import Lease, Leases, Lost

POOL_SIZE = int(os.environ.get("PROBE_POOL", 0))


def options_in(words: list[str]) -> dict[str, Any]:
    kinds: dict[str, Any] = {"zone": str, "once": str, "attempts": int}
    pairs = (word.split("=", 1) for word in words)
    return {"ttl": ttl} | {key: kinds.get(key, float)(value) for key, value in pairs}


def settings() -> dict[str, Any]:
    values = {key: os.environ.get(f"PROBE_{key.upper()}") for key in ("connections", "waits")}
    options: dict[str, Any] = {key: int(value) for key, value in values.items() if value}
    if os.environ.get("PROBE_EVENTS"):
        options["on_event"] = tell_of_event
    return options


def tell_of_event(event: Any) -> None:
    complain("event", event.kind, event.name, event.token, event.latency)


def tell_of_job(job: str, lease: Any) -> None:
    lease.on_lost(lambda: tell("told", job))
    run = (lease.run_key, lease.run_attempt) if lease.run_key else ()
    tell("held", job, tokens_of(lease), *run)


def check(job: str, lease: Any) -> None:
    with suppress(Lost):
        lease.check()
        tell("passed", job)


def open_pool() -> Any:
    if driver.__name__ == "psycopg2":
        pools = importlib.import_module("psycopg2.pool")
        return pools.ThreadedConnectionPool(POOL_SIZE, POOL_SIZE, "")
    pool = importlib.import_module("psycopg_pool").ConnectionPool(min_size=POOL_SIZE, open=True)
    pool.wait()
    return pool


class Jobs:
    def __init__(self) -> None:
        self.pool: Any = open_pool() if POOL_SIZE else None
        self.leases = Leases(self.pool or "", **settings())
        self.orders: dict[str, SimpleQueue[str]] = {}
        self.transactions: dict[str, Any] = {}
        self.for_main_thread: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self.in_main_thread: str | None = None  # while the job is in the library or its work
        self.cancelled: set[str] = set()

    def serve(self) -> None:
        signal.signal(signal.SIGUSR1, self.end_if_cancelled)
        signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=self.shut_down).start())
        threading.Thread(target=self.read).start()
        tell("ready")
        while True:
            self.for_main_thread.get()()

    def read(self) -> None:
        for order, *words in map(str.split, sys.stdin):
            if order in ("run", "acquire", "borrow", "release_all"):
                self.start(words[0], partial(getattr(self, order), *words))
            elif order == "schedule":
                self.start_schedule(*words)
            elif order == "cancel":
                self.cancelled.add(words[0])
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            elif order == "commit":
                with closing(self.transactions.pop(words[0])) as db:
                    db.commit()
            elif order == "close":
                threading.Thread(target=self.close).start()
            else:
                self.orders[words[0]].put(order)
        os._exit(0)

    def start(self, job: str, call: Callable[[], bool]) -> None:
        self.orders[job] = SimpleQueue()
        if job.startswith("main"):
            call = partial(self.until_cancelled, job, call)
            self.for_main_thread.put(lambda: tell("end", job, outcome(call)))
        else:
            threading.Thread(target=lambda: tell("end", job, outcome(call))).start()

    def start_schedule(self, job: str, name: str, *options: str) -> None:
        def call() -> bool:
            self.leases.schedule(name, work, stop=is_cancelled, **options_in([*options]))
            return True

        def is_cancelled() -> bool:
            return job in self.cancelled

        def work(lease: Lease) -> None:
            lease.on_lost(lambda: self.orders[job].put("told"))
            self.work(job, lease)

        self.orders[job] = SimpleQueue()
        threading.Thread(target=lambda: tell("end", job, outcome(call))).start()

    def until_cancelled(self, job: str, call: Callable[[], bool]) -> bool:
        try:
            self.in_main_thread = job
            self.end_if_cancelled()
            return call()
        finally:
            self.in_main_thread = None

    def end_if_cancelled(self, *_: object) -> None:
        if self.in_main_thread in self.cancelled:
            self.in_main_thread = None
            raise GivenUp

    def run(self, job: str, name: str, *options: str) -> bool:
        return self.leases.run(names_in(name), partial(self.work, job), **options_in([*options]))

    def work(self, job: str, lease: Lease) -> None:
        tell_of_job(job, lease)
        while (order := self.orders[job].get()) != "return":
            if order == "told":  # This can be left over from an earlier attempt of a schedule.
                lease.check()
            else:
                self.obey(job, order, lease)
                tell("did", job)

    def acquire(self, job: str, name: str, *options: str) -> bool:
        with self.leases.acquire(names_in(name), **options_in([*options])):
            return True

    def obey(self, job: str, order: str, lease: Lease) -> None:
        if order == "fail":
            raise OwnError("the work failed")
        if order == "check":
            check(job, lease)
        elif order == "release":
            lease.release()
        elif order == "nest":
            self.leases.run(lease.name, lambda _: None, ttl, 1)
        elif order == "await":
            self.leases.run("inner", lambda _: None, ttl, 60)
        elif order == "fence":
            db = self.transactions[job] = driver.connect("")
            (lease.finish if lease.run_key else lease.fence)(db)
        else:
            with closing(driver.connect("")) as db:
                if order == "hand_over":
                    db.autocommit = True
                    lease.hand_over(db)
                elif order == "note":
                    with suppress(Lost):
                        lease.set_note(db, "note")
                    db.commit()
                else:
                    db.cursor().execute("INSERT INTO written VALUES (%s)", (lease.token,))
                    lease.finish(db)
                    db.commit()

    def borrow(self, job: str) -> bool:
        db = None
        while not db:
            try:
                db = self.pool.getconn()
            except driver.Error:  # the pool of psycopg2 does not wait
                time.sleep(0.01)
        tell("held", job)
        self.orders[job].get()
        self.pool.putconn(db)
        return True

    def release_all(self, owner: str) -> bool:
        self.leases.release_all(owner)
        return True

    def close(self) -> None:
        self.leases.close()
        tell("closed")

    def shut_down(self) -> None:
        self.leases.close()
        os._exit(0)

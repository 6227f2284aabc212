"""Common uses of the library. The functions in the arguments stand for your application."""

import logging
from collections.abc import Awaitable, Callable, Iterable

import psycopg

from pg_lease import Leases, Lost, NotAcquired, aio

Step = Callable[..., object]

leases = Leases("dbname=jobs")


def send_invoices(invoices: Iterable[int], send: Step) -> None:
    if lease := leases.try_acquire("invoices"):  # None if another process has the lease
        with lease, psycopg.connect("dbname=jobs") as db:  # releases the lease at the end
            for invoice in invoices:
                with db.transaction():
                    lease.fence(db)
                    send(db, invoice)


def be_leader(lead: Step, stopping: Step) -> None:
    while not stopping():
        try:
            with leases.acquire("leader", ttl=10, stop=stopping) as lease:
                while not stopping():
                    lead()
                    lease.sleep(1)  # raises Lost as soon as the lease is lost
        except Lost as why:
            logging.warning("another process may lead now: %s", why)
        except NotAcquired:  # stopping() ended the wait
            break


def lock_both_accounts(transfer: Step) -> None:
    if lease := leases.try_acquire(["account-17", "account-42"]):
        with lease, psycopg.connect("dbname=jobs") as db:
            lease.fence(db)
            transfer(db, 17, 42)


def lead_until_a_successor_waits(lead: Step, stopping: Step) -> None:
    with psycopg.connect("dbname=jobs", autocommit=True) as db:
        with leases.acquire("leader", ttl=10) as lease:
            while not (stopping() and lease.hand_over(db)):
                lead()
                lease.sleep(1)


async def lead_in_event_loop(serve: Callable[[aio.Lease], Awaitable[None]]) -> None:
    async with aio.Leases("dbname=jobs") as leases, leases.acquire("leader", ttl=10) as lease:
        await serve(lease)

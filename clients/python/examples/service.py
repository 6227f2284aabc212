"""A web service with a lease for each request. Run it as `service.py PORT`.

It needs `pip install psycopg-pool`.

POST /orders/42 pays an order once. POST /transfers/17/42 moves 1 between two accounts.
POST /webhooks/ID handles an event once.
"""

import logging
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from psycopg_pool import ConnectionPool

from pg_lease import Lease, Leases, NotAcquired

# The pool uses PGHOST, PGDATABASE and so on. Behind PgBouncer, it must not prepare statements.
pool = ConnectionPool(open=True, kwargs={"prepare_threshold": None})
leases = Leases(pool)


def pay(order: int) -> HTTPStatus:
    with leases.acquire(f"order-{order}", wait=10) as lease, pool.connection() as db:
        lease.fence(db)
        if not db.execute("SELECT 1 FROM payments WHERE order_id = %s", [order]).fetchone():
            db.execute("INSERT INTO payments VALUES (%s)", [order])
    return HTTPStatus.OK  # the transaction committed before the lease was released


def transfer(source: int, target: int) -> HTTPStatus:
    names = [f"account-{source}", f"account-{target}"]
    with leases.acquire(names, wait=10) as lease, pool.connection() as db:
        lease.fence(db)
        for account, amount in (source, -1), (target, 1):
            [(old,)] = db.execute("SELECT balance FROM accounts WHERE id = %s", [account])
            db.execute("UPDATE accounts SET balance = %s WHERE id = %s", [old + amount, account])
    return HTTPStatus.OK


OUTCOME = """
    SELECT CASE WHEN bool_or(succeeded) THEN 'done'
                WHEN bool_or(state = 'running') THEN 'running'
                WHEN count(*) >= %(attempts)s THEN 'given up'
                ELSE 'not started' END
      FROM lease_runs WHERE name = %(name)s AND key = %(key)s"""


def receive(event: str) -> HTTPStatus:
    def deliver(lease: Lease) -> None:
        with pool.connection() as db:
            db.execute("INSERT INTO deliveries VALUES (%s)", [event])
            lease.finish(db)  # the write and the success commit together

    pool.check()  # after a restart of the server, each dead connection would use up an attempt
    name, attempts = f"webhook-{event}", 3
    if leases.run(name, deliver, once=event, attempts=attempts):
        return HTTPStatus.OK
    with pool.connection() as db:
        [(outcome,)] = db.execute(OUTCOME, {"name": name, "key": event, "attempts": attempts})
    if outcome == "done":
        return HTTPStatus.OK
    if outcome == "given up":
        logging.error("event %r has failed %s times, and needs an operator", event, attempts)
        return HTTPStatus.INTERNAL_SERVER_ERROR
    return HTTPStatus.CONFLICT  # the sender tries again later


def route(path: str) -> HTTPStatus:
    match path.split("/"):
        case ["", "orders", order]:
            return pay(int(order))
        case ["", "transfers", source, target]:
            return transfer(int(source), int(target))
        case ["", "webhooks", event]:
            return receive(event)
    return HTTPStatus.NOT_FOUND


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            status = route(self.path)
        except NotAcquired as error:
            status = HTTPStatus.SERVICE_UNAVAILABLE if error.recovery_end else HTTPStatus.CONFLICT
        except Exception as error:
            logging.warning("%s has failed: %s", self.path, error)
            status = HTTPStatus.SERVICE_UNAVAILABLE
        self.send_response_only(status)
        self.end_headers()


class Server(ThreadingHTTPServer):
    request_queue_size = 512


if __name__ == "__main__":
    Server(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()

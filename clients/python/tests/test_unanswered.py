"""What follows an attempt without a response, with each driver and with borrowed connections."""

import select
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing, suppress
from os import environ
from typing import Any

import psycopg
import psycopg2.pool
import pytest
import sqlalchemy
from psycopg_pool import ConnectionPool

from helpers import nothing, sql, until
from pg_lease import Error, Leases

NAME = "nightly-job"


class Relay:
    """Passes connections on to the server, but can swallow the next statement about the lease."""

    def __init__(self) -> None:
        self.swallows = False
        self.swallowed: Future[socket.socket] = Future()  # This is the client's connection.
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.dsn = f"port={self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        if self.swallowed.done():
            self.swallowed.result().close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        address = ("127.0.0.1", int(environ["PGPORT"]))
        with suppress(OSError), client, socket.create_connection(address) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if source is client and self.swallows and NAME.encode() in data:
                    self.swallows = False
                    self.swallowed.set_result(client.dup())
                    return
                (server if source is client else client).sendall(data)


class PsycopgPool(ConnectionPool):
    """The library borrows from it."""


class Psycopg2Pool(psycopg2.pool.ThreadedConnectionPool):
    """The library borrows from it."""


@pytest.fixture
def relay() -> Iterator[Relay]:
    with closing(Relay()) as relay:
        yield relay


@pytest.fixture(params=["psycopg", "psycopg2", "psycopg pool", "psycopg2 pool", "engine"])
def source(request: pytest.FixtureRequest, relay: Relay) -> Iterator[object]:
    if request.param == "psycopg":
        yield relay.dsn
    elif request.param == "psycopg2":
        yield lambda: psycopg2.connect(relay.dsn)
    elif request.param == "psycopg pool":
        with PsycopgPool(relay.dsn, min_size=2, open=True) as pool:
            yield pool
    elif request.param == "psycopg2 pool":
        pool = Psycopg2Pool(2, 2, relay.dsn)
        yield pool
        pool.closeall()
    else:
        engine = sqlalchemy.create_engine(f"postgresql+psycopg:///?{relay.dsn}")
        yield engine
        engine.dispose()


def is_reset(client: socket.socket) -> bool:
    """After a normal close, the other side could still write, so the socket would not hang up."""
    poll = select.poll()
    poll.register(client, select.POLLHUP)
    return bool(poll.poll(0))


def test_connection_with_an_unanswered_attempt_is_reset(source: object, relay: Relay) -> None:
    with Leases(source) as leases:
        relay.swallows = True
        with leases.acquire(NAME, ttl=2, wait=60):
            until(lambda: is_reset(relay.swallowed.result()))


def test_connection_with_an_unanswered_release_is_closed_normally(relay: Relay) -> None:
    with Leases(relay.dsn) as leases, leases.acquire(NAME, ttl=4):
        relay.swallows = True
    client = relay.swallowed.result()
    assert client.recv(1) == b"" and not is_reset(client)


@pytest.mark.parametrize("names", [NAME, [NAME, "other"]])
def test_refusal_by_the_own_stalled_attempt_is_an_outage(
    relay: Relay, db: psycopg.Connection[Any], names: str | list[str]
) -> None:
    """To the retry, an attempt whose commit stalls looks like any uncommitted acquisition."""
    with Leases(relay.dsn) as leases, db.transaction(force_rollback=True):
        db.execute("SELECT lease_try(%s, 'stalled', '1 h')", [NAME])
        assert not leases.run(names, nothing)
        relay.swallows = True
        with pytest.raises(Error, match="the server did not answer in time"):
            leases.run(names, nothing, ttl=2)


@pytest.mark.parametrize("keep", [None, "1 h"], ids=["held", "cooling"])
def test_refusal_by_a_visible_owner_is_no_outage(relay: Relay, keep: str | None) -> None:
    sql("SELECT lease_try(%s, 'other', '1 h')", NAME)
    if keep:
        sql("SELECT lease_release(%s, 'other', %s)", NAME, keep)
    with Leases(relay.dsn) as leases:
        relay.swallows = True
        assert not leases.run(NAME, nothing, ttl=2)
    assert relay.swallowed.done()

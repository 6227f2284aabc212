"""Which failures of the first connection end a wait, also where libpq's functions are hidden."""

import socket
import struct
import time

import psycopg
import psycopg2
import pytest

from helpers import DSN, nothing, until
from pg_lease import Error, Leases
from pg_lease._db import sources


@pytest.fixture(params=[psycopg, psycopg2], ids=lambda driver: driver.__name__)
def driver(request, monkeypatch):
    monkeypatch.setattr(sources, "driver", request.param)
    return request.param


@pytest.fixture
def hidden_libpq(monkeypatch):
    """On Windows, the driver's extension module exports none of libpq's functions."""
    monkeypatch.setattr(sources, "libpq_of", lambda _: object())


@pytest.mark.parametrize("is_hidden", [False, True], ids=["libpq", "hidden libpq"])
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("user=unknown", 'role "unknown" does not exist'),
        ("user=secret password=wrong", "password authentication failed"),
        ("user=secret", "no password supplied"),
        ("dbname=unknown", 'database "unknown" does not exist'),
    ],
)
def test_wrong_settings_end_a_wait(driver, is_hidden, settings, message, request):
    if is_hidden:
        request.getfixturevalue("hidden_libpq")
    with Leases(f"{DSN} {settings}") as leases:
        began = time.monotonic()
        with pytest.raises(driver.OperationalError, match=message):
            leases.acquire("k", wait=5)
        assert time.monotonic() - began < 5


def test_wait_continues_while_the_server_is_down(driver, hidden_libpq, background, caplog):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with Leases(f"host=127.0.0.1 port={unused.getsockname()[1]}") as leases:
            waiter = background(leases.run, "k", nothing, wait=600)
            until(lambda: "refused" in caplog.text or waiter.done())
    pytest.raises(Error, waiter.result).match("closed")


# psycopg2 raises UnicodeDecodeError for text in a Windows code page.
@pytest.mark.parametrize(
    "message",
    ["the database system is starting up", "le système de bases de données se lance"],
    ids=["English", "French"],
)
def test_wait_continues_while_the_server_is_starting(driver, hidden_libpq, background, message):
    fields = f"SFATAL\0C57P03\0M{message}\0\0".encode("cp1252")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(20)
        dsn = f"host=127.0.0.1 port={server.getsockname()[1]} sslmode=disable gssencmode=disable"
        with Leases(dsn) as leases:
            waiter = background(leases.run, "k", nothing, wait=600)
            for _ in range(2):
                with server.accept()[0] as client:
                    client.recv(1000)
                    client.sendall(b"E" + struct.pack("!i", 4 + len(fields)) + fields)
            server.close()
    pytest.raises(Error, waiter.result).match("closed")

"""The FastAPI example, served by Uvicorn."""

import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest

from helpers import ENVIRONMENT, state, until


@pytest.fixture(scope="module")
def address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        command = [sys.executable, "-m", "uvicorn", "fastapi_app:app", f"--fd={fd}"]
        with subprocess.Popen(command, env=ENVIRONMENT, pass_fds=[fd]) as server:
            yield listener.getsockname()
            server.kill()


@pytest.fixture
def send(address):
    def send(method, path):
        client = clients.enter_context(closing(HTTPConnection(*address, timeout=60)))
        client.request(method, path)
        return client

    with ExitStack() as clients:
        yield send


def test_more_waiters_than_threads_block_no_other_request(leases, send):
    with leases.acquire("order-7"):
        waiters = [send("POST", "/orders/7") for _ in range(60)]  # FastAPI has 40 threads.
        until("SELECT FROM leases WHERE waiters > 0")
        assert send("POST", "/orders/8").getresponse().status == 200
    responses = [waiter.getresponse() for waiter in waiters]
    assert {response.status for response in responses} == {200}
    assert len({response.read() for response in responses}) == 60


def test_stream_holds_its_lease_until_the_client_leaves(send):
    client = send("GET", "/orders/9/progress")
    assert client.getresponse().readline() == b"0%\n"
    assert state("order-9") == "held"
    client.close()
    until(lambda: state("order-9") == "free, released")

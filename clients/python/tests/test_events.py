"""The function on_event."""

import threading

import metrics
import pytest
from prometheus_client import REGISTRY

from helpers import DSN, nothing, until
from pg_lease import Leases, _events, aio


def test_function_that_hangs_or_fails_costs_no_lease_and_few_lines(caplog, monkeypatch):
    def on_event(event):
        goes_on.wait()
        raise RuntimeError("no exporter")

    goes_on = threading.Event()
    monkeypatch.setattr(_events, "_MAX_QUEUE", 10)
    with Leases(DSN, on_event=on_event) as leases:
        with leases.acquire("k", ttl=3):
            assert all(leases.run("other", nothing) for _ in range(50))
            until("SELECT FROM leases WHERE renewed_at > acquired_at")
        goes_on.set()
    dropped = "dropped an event, because on_event is too slow: avoid blocking in it"
    assert 1 <= caplog.text.count(dropped) <= 4
    assert 1 <= caplog.text.count("on_event failed: no exporter") <= 4


def test_function_that_would_never_run_is_refused():
    async def on_event(event):
        pass

    pytest.raises(TypeError, aio.Leases, on_event=on_event)


def test_example_counts_for_prometheus():
    with metrics.leases as leases:
        assert leases.run("k", nothing)
    assert REGISTRY.get_sample_value("lease_events_total", {"kind": "grant"}) == 1
    assert REGISTRY.get_sample_value("lease_latency_seconds_count", {"kind": "release"}) == 1

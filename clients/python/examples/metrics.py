from prometheus_client import Counter, Histogram

from pg_lease import Event, Leases

events = Counter("lease_events", "Grants, releases, losses and renewals", ["kind"])
latency = Histogram("lease_latency_seconds", "Latency of the events", ["kind"])


def count(event: Event) -> None:
    events.labels(event.kind).inc()
    latency.labels(event.kind).observe(event.latency)


leases = Leases("dbname=jobs", on_event=count)

import signal
import threading

from pg_lease import Lease, Leases


def report(lease: Lease) -> None:
    for page in range(1, 4):
        lease.check()  # raises pg_lease.Lost if the lease is lost
        print("page", page)


leases = Leases("dbname=jobs")  # Leases() uses PGHOST, PGDATABASE and so on
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
leases.schedule("daily-report", report, once_per="1 day", zone="UTC", attempts=3, stop=stop.is_set)

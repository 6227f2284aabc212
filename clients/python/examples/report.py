from pg_lease import Lease, Leases


def report(lease: Lease) -> None:
    for page in range(1, 4):
        lease.check()  # raises pg_lease.Lost if the lease is lost
        print("page", page)


leases = Leases("dbname=jobs")  # Leases() uses PGHOST, PGDATABASE and so on
if not leases.run(
    "daily-report", report, once_per="1 day", zone="Europe/Berlin", attempts=3, wait=7200
):
    print("not due, or another process is still running the job")

from pg_lease import Leases

leases = Leases("dbname=jobs")  # Leases() uses PGHOST, PGDATABASE and so on

with leases.acquire("order-42", wait=10) as lease:  # or raises pg_lease.NotAcquired
    lease.check()  # raises pg_lease.Lost if the lease is lost
    print("shipping")

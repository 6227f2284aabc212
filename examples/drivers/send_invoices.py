import socket, sys, threading, time, uuid
import psycopg
from invoices import send_next

owner = f"{socket.gethostname()}:{uuid.uuid4()}"  # new for each attempt
lease = psycopg.connect(autocommit=True)  # only for the lease

def ask(sql, *values):
    return lease.execute(f"SELECT {sql}", values).fetchone()[0]

def renew():
    global stop_at
    while True:
        time.sleep(10)
        sent = time.monotonic()
        stop_at = sent + 25 if ask("lease_renew('invoices', %s, '30 s')", owner) else 0

# After a failover, all processes sleep until the server grants leases again, and then only the first may do the job.
due = ask("now() FROM pg_sleep_until(lease_recovery_end())")
stop_at = time.monotonic() + 25
turn = ask("""CASE WHEN max(expiry) > %s THEN NULL
                   WHEN lease_try('invoices', %s, '30 s') THEN coalesce(max(grants), 0) + 1 END
              FROM leases WHERE name = 'invoices'""", due, owner)
if not turn:
    sys.exit()  # another process does the job
if ask("grants > %s FROM leases WHERE name = 'invoices'", turn):
    ask("lease_release('invoices', %s)", owner)
    sys.exit()  # another process did the job between the check and the attempt
threading.Thread(target=renew, daemon=True).start()
while send_next():
    if time.monotonic() > stop_at:
        sys.exit("the lease is lost")
if not ask("lease_release('invoices', %s)", owner):
    sys.exit("the lease was lost before the end")

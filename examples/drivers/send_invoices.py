import socket, sys, threading, time, uuid
import psycopg
from invoices import send_next

owner = f"{socket.gethostname()}:{uuid.uuid4()}"  # new for each attempt
lease = psycopg.connect(autocommit=True)  # only for the lease
lease.execute("SELECT pg_sleep_until(lease_recovery_end())")  # after a failover
stop_at = time.monotonic() + 25

def call(function):
    return lease.execute(f"SELECT {function}", [owner]).fetchone()[0]

def renew():
    global stop_at
    while True:
        time.sleep(10)
        sent = time.monotonic()
        stop_at = sent + 25 if call("lease_renew('invoices', %s, '30 s')") else 0

if not call("lease_try('invoices', %s, '30 s')"):
    sys.exit()  # another process does the job
threading.Thread(target=renew, daemon=True).start()
while send_next():
    if time.monotonic() > stop_at:
        sys.exit("the lease is lost")
if not call("lease_release('invoices', %s)"):
    sys.exit("the lease was lost before the end")

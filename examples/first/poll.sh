#!/bin/sh
# Waits for about 10 seconds through a transaction pooler, and prints the token. OWNER must be new for each attempt.
set -e
sql() { echo "$1" | psql -XAtq -v ON_ERROR_STOP=1 -v owner="${OWNER:?}"; }

for _ in $(seq 100); do
    token=$(sql "SELECT token FROM lease_poll('report', :'owner', '30 s')")
    if [ -n "$token" ]; then echo "$token"; exit; fi
    sleep 0.1
done
sql "SELECT FROM lease_release('report', :'owner')"   # gives up the place
exit 75

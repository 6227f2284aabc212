#!/usr/bin/env bash
# leasectl runs a job, and sees that each promise holds, with the extension and with the hosted script.
. test/harness/tap.bash
if ! command -v leasectl >/dev/null; then
    echo '1..0 # SKIP leasectl is not built, because the headers of libpq are missing'
    exit
fi
[ "${1:-}" = running ] || exec test/harness/with-server "$0" running

install_extension() { psql -X -c 'CREATE EXTENSION lease'; }
install_hosted() { psql -X -c "ALTER DATABASE hosted SET client_connection_check_interval = '1s'" -f sql/lease-hosted.sql; }
holds_during_the_command() {
    local state=(psql -XAtc "SELECT state FROM leases WHERE name = 'job'")
    [ "$(leasectl run job -- "${state[@]}")" = held ] && [ "$("${state[@]}")" = free ]
}

for form in extension hosted; do
    createdb "$form"
    export PGDATABASE=$form
    ok "$form: it installs" "install_$form"
    ok "$form: leasectl holds the lease while its command runs" holds_during_the_command
    ok "$form: leasectl doctor sees each promise hold" leasectl doctor --conformance
done
done_testing

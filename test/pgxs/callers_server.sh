#!/usr/bin/env bash
# Tests and benchmarks leave the server alone that the caller's environment names. A temporary server plays that part.
. test/pgxs/lib.bash
[ "${1:-}" = running ] || exec test/harness/with-server -c log_connections=on "$0" running
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
copy_tree "$dir/tree" --exclude='./build/[0-9]*' --exclude='./build/unit*' --exclude=./build/{chaos,clients,drivers,test}
cd "$dir/tree" || exit

printf '%s\n' '[mine]' "host=$PGHOST" "port=$PGPORT" dbname=postgres >"$dir/services"
export PGSERVICEFILE=$dir/services PGSERVICE=mine BENCH_ROUNDS=0 BENCH_RUNS=1000
unset LEASE_DEST LEASE_SOCKET_DIR # the commands start as they do outside the harness

connections() { grep -c 'connection received' "$LEASE_LOG"; }

# stays_away TEXT COMMAND...: the command prints this text, which it gets from a server, but never connects to the caller's.
# Its exit status does not count, because a benchmark without rounds has no figures to print.
stays_away() {
    local before
    before=$(connections)
    "${@:2}" 2>&1 | tee "$dir/output"
    grep -q "$1" "$dir/output" && [ "$(connections)" = "$before" ]
}

server_version='^PostgreSQL .* compiled by'
ok 'make bench-runs' stays_away "$server_version" make bench-runs
BENCH=several ok 'bench/run' stays_away "$server_version" bench/run
ok 'bench/fence' stays_away "$server_version" bench/fence
ok "the harness of the libraries' tests" stays_away "$server_version" test/harness/beside-server psql -XAtc 'SELECT version()'
ok 'no other benchmark chooses its server by PGHOST' diff <(grep -rl 'PGHOST:-' bench) - <<<bench/runs

ok 'bench/runs, called directly, says which server it uses' grep -F "on the server at $PGHOST, port $PGPORT" <<<"$(bench/runs 2>&1)"
ok 'it makes its databases there' psql -X -d hosted_1000 -c 'TABLE dist_lock'
ok 'it changes no setting' none < <(grep -v '^#' "$PGDATA/postgresql.auto.conf")
done_testing

# The servers of the peers, each in a directory of its own below $dir, on unix sockets. Their data is on
# the same disk as PostgreSQL's. Sourced by bench/peers/run; they end with that script.
export REDIS_SOCKET=${dir:?}/redis/socket REDIS_ALWAYS_SOCKET=$dir/redis_always/socket ETCD_SOCKET=$dir/etcd/localhost:1

# beside NAME COMMAND...: a server in a directory of its own.
beside() {
    mkdir "$dir/$1"
    (cd "$dir/$1" && exec "${@:2}" >log 2>&1) &
    sessions+=($!)
    # shellcheck disable=SC2034 # for bench/turns.bash
    server_pids["$1"]=$!
}

redis() { redis-cli -s "$REDIS_SOCKET" "$@" >/dev/null; }

start_peers() {
    [ "$(stat -f -c %T "$dir")" != tmpfs ] || die "$dir is in memory, where a durable write costs nothing: set TMPDIR"
    local local_etcd=unix://localhost
    beside redis redis-server --port 0 --unixsocket "$REDIS_SOCKET"
    beside redis_always redis-server --port 0 --unixsocket "$REDIS_ALWAYS_SOCKET" --appendonly yes --appendfsync always
    beside etcd etcd --data-dir data --listen-client-urls "$local_etcd:1" --advertise-client-urls "$local_etcd:1" \
        --listen-peer-urls "$local_etcd:2" --initial-advertise-peer-urls "$local_etcd:2" --initial-cluster "default=$local_etcd:2"
    await redis ping || die "Redis did not start"
    await redis-cli -s "$REDIS_ALWAYS_SOCKET" ping || die "the durable Redis did not start"
    await grep -q 'ready to serve client requests' "$dir/etcd/log" || die "etcd did not start"
    redis SET held holder
}

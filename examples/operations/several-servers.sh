# server_of NAME: the service that has the lease of that name
server_of() {
    for server in locks-1 locks-2; do
        echo "$(printf '%s %s' "$server" "$1" | sha256sum) $server"
    done | LC_ALL=C sort | sed -n '$s/.* //p'
}
PGSERVICE=$(server_of report) exec leasectl run report --ttl 30s -- ./report

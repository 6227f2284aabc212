# Hashes the lease's name together with each server's, and uses the server with the highest result, so that a new server
# takes over only its own share of the names. You can change the addresses in pg_service.conf, but not the names.
#
# - A call or transaction with several leases works on one server only.
# - Stop the jobs while you change the list, because nodes with different lists can hold one name on two servers.
#   Alternatively, acquire each lease on both servers, the old one first, until all nodes have the new list.
# - Before you move names to a server whose extension is older than the source's, run failover/advance.sql there.

# server_of NAME: the service that has the lease of that name
server_of() {
    for server in locks-1 locks-2; do
        echo "$(printf '%s %s' "$server" "$1" | sha256sum) $server"
    done | LC_ALL=C sort | sed -n '$s/.* //p'
}
PGSERVICE=$(server_of report) exec leasectl run report --ttl 30s -- ./report

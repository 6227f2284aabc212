# TAP from shell. Sourced.
# shellcheck source=test/harness/counts.bash
. "$(dirname "${BASH_SOURCE[0]}")/counts.bash"
counted=0

# ok NAME COMMAND...: what the command prints is shown if it fails. A command that reports a skip has not passed.
ok() {
    local name=$1 output
    shift
    counted=$((counted + 1))
    if ! output=$("$@" 2>&1); then
        fail "$name" "${output##*$'\n'}"
        printf 'not ok %s - %s\n' "$counted" "$name"
        tail -n 100 <<<"$output" | sed 's/^/# /' >&2
    elif grep -qE '^skipped [0-9]+ in ' <<<"$output"; then
        add_skips <<<"$output"
        printf 'ok %s - %s # SKIP %s\n' "$counted" "$name" "${remarks[-1]#*: }"
    else
        passed=$((passed + 1))
        printf 'ok %s - %s\n' "$counted" "$name"
    fi
}

# Exits unless the PG* variables lead to a temporary server, because a test could take a real job's lease or use up its run.
require_temporary_server() {
    [ -n "${LEASE_SOCKET_DIR:-}" ] || { echo "This test changes its server. Run: test/harness/beside-server $0" >&2 && exit 2; }
}

# Prints nothing and succeeds, or prints what it was given and fails.
none() {
    local lines
    lines=$(cat)
    [ -z "$lines" ] || { printf '%s\n' "$lines" && false; }
}

# Ends a test that prove runs. Other scripts end with `totals`.
done_testing() { printf '1..%s\n' "$counted"; }

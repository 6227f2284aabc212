# Runs, prints and checks the steps of the demo. Sourced by demo/run.

# Every call gets two minutes, only to catch a hang. macOS has no timeout(1).
with_timeout() { ../test/harness/reaper --limit=120 "$@"; }

# sql SCRIPT [PSQL_OPTION...]: runs the script in a new session.
sql() { with_timeout psql -XAtqw -v ON_ERROR_STOP=1 -v VERBOSITY=terse "${@:2}" <<<"$1"; }

heading() { printf '\n%s\n' "$1"; }

# say NODE TEXT
say() { printf '   %-8s%s\n' "$1" "$2"; }

# show NODE STATEMENT RESULT
show() { say "$1" "$(printf '%-54s -> %s' "$2" "$3")"; }

# on NODE STATEMENT [PSQL_OPTION...]: runs and shows the statement, and sets $result.
on() {
    result=$(sql "${@:2}") || fail "$1 could not run $2"
    show "$1" "$2" "$result"
}

fail() {
    echo "FAILED: $1" >&2
    exit 1
}

# expect PROMISE EXPECTED ACTUAL
expect() { [ "$3" = "$2" ] || fail "$1, but the result is \"$3\" instead of \"$2\""; }

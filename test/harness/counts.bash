# Counts the results of a run, and prints its closing lines, which the script that has started the run reads in turn:
#   skipped 3 in test/hosted/050_service.pl: pgbouncer is not installed
#   120 passed, 0 failed, 3 skipped
# Invariant: a check that did not run never counts as passed. Sourced.
passed=0
failed=0
skipped=0
remarks=() # the lines above the counts
allowed_skips=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/allowed-skips

# fail WHERE REASON: counts one failure.
fail() {
    failed=$((failed + 1))
    remarks+=("failed in $1: $2")
}

# skip COUNT WHERE REASON: counts checks that did not run. With CI=true, they fail unless allowed-skips has the reason.
skip() {
    if [ "${CI:-false}" != false ] && ! grep -qE "$(grep '^[^#]' "$allowed_skips")" <<<"$3"; then
        fail "$2" "$3, and test/harness/allowed-skips does not let CI skip that"
    else
        skipped=$((skipped + $1))
        remarks+=("skipped $1 in $2: $3")
    fi
}

# Counts the lines "skipped N in WHERE: REASON" of the standard input.
add_skips() {
    local line pattern='^skipped ([0-9]+) in ([^:]+): (.*)'
    while read -r line; do
        [[ ! $line =~ $pattern ]] || skip "${BASH_REMATCH[@]:1}"
    done
}

# closing_lines LOG: prints the last counts in the log, and the remarks directly above them.
closing_lines() {
    awk '/^(skipped [0-9]+|failed) in / { remarks = remarks $0 "\n"; next }
        /^[0-9]+ passed, [0-9]+ failed(, [0-9]+ skipped)?$/ { last = remarks $0 }
        { remarks = "" }
        END { print (last ? last : "0 passed, 0 failed") }' "$1"
}

# add_counts LOG STATUS: adds the closing lines of a command. One that failed without counting a failure counts as one.
add_counts() {
    local lines ok bad
    lines=$(closing_lines "$1")
    read -r ok _ bad _ <<<"${lines##*$'\n'}"
    [ "$2" -eq 0 ] || [ "$bad" -gt 0 ] || bad=1
    passed=$((passed + ok))
    failed=$((failed + bad))
    mapfile -t -O ${#remarks[@]} remarks < <(grep -a '^failed in ' <<<"$lines")
    add_skips <<<"$lines"
}

# Prints the closing lines, and fails if anything has failed.
totals() {
    local counts="$passed passed, $failed failed"
    [ "$skipped" -eq 0 ] || counts+=", $skipped skipped"
    printf '%s\n' '' "${remarks[@]}" "$counts"
    [ "$failed" -eq 0 ]
}

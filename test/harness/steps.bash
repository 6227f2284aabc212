# Runs several commands that each end with "N passed, M failed", and adds these counts. Sourced after lib.bash.
passed=0
failed=0
summary=()

# step COMMAND...
step() {
    local began=$SECONDS status=0 log before=$failed outcome=ok
    log=$(mktemp)
    printf '\n##### %s\n' "$*"
    "$@" </dev/null 2>&1 | tee "$log" || status=$?
    add_counts "$log" "$status"
    [ "$failed" -eq "$before" ] || outcome=FAILED
    summary+=("$(printf '%5s s  %-6s  %s\n' $((SECONDS - began)) "$outcome" "$*" && sed -n '/^failed in /p' "$log")")
    rm "$log"
}

# Lists the steps with their times, and exits.
finish() {
    printf '\n'
    printf '%s\n' "${summary[@]}"
    printf '%s passed, %s failed\n' "$passed" "$failed"
    exit $((failed > 0))
}

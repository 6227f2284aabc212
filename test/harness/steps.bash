# Runs several commands that each end with "N passed, M failed", and adds these counts. Sourced after lib.bash.
# shellcheck source=test/harness/counts.bash
. "$(dirname "${BASH_SOURCE[0]}")/counts.bash"
summary=()

# record TITLE SECONDS STATUS LOG: counts a step that has ended.
record() {
    local before=$failed outcome=ok
    add_counts "$4" "$3"
    [ "$failed" -eq "$before" ] || outcome=FAILED
    summary+=("$(printf '%5s s  %-6s  %s\n' "$2" "$outcome" "$1")")
}

# step COMMAND...: leaves the command out if an idle step has failed, also one of a script that has started this one.
step() {
    local began=$SECONDS status=0 log
    if [ -e "${IDLE_FAILURE:-}" ]; then
        summary+=("left out after the failure of an idle step: $*")
        return
    fi
    log=$(mktemp)
    printf '\n##### %s\n' "$*"
    "$@" </dev/null 2>&1 | tee "$log" || status=$?
    record "$*" $((SECONDS - began)) "$status" "$log"
    rm "$log"
}

# two_steps LINE LINE: runs these lines of shell at the same time. The second gets a copy of the current directory.
two_steps() {
    local began=$SECONDS status=0 dir second
    dir=$(mktemp -d)
    cp -a . "$dir/tree"
    (cd "$dir/tree" && bash -c "$2") </dev/null >"$dir/log" 2>&1 &
    second=$!
    step bash -c "$1"
    wait "$second" || status=$?
    printf '\n##### %s\n' "$2"
    cat "$dir/log"
    record "meanwhile: $2" $((SECONDS - began)) "$status" "$dir/log"
    rm -rf "$dir"
}

# unavailable SELECTION WHERE REASON: counts a part that cannot run here. That is a failure if the user has selected the
# parts by name, and a skip if SELECTION is empty.
unavailable() {
    if [ -n "$1" ]; then fail "$2" "$3"; else skip 1 "$2" "$3"; fi
}

# start_idle_steps LINE...: runs these lines of shell in the background, one after the other. They get only the CPU time
# that other processes leave, and a copy of the current directory. The caller must have no EXIT trap.
start_idle_steps() {
    idle_steps=("$@")
    idle_dir=$(mktemp -d)
    export IDLE_FAILURE=$idle_dir/failure
    cp -a . "$idle_dir/tree"
    set -m # a process group, so that the trap reaches all of it
    (
        cd "$idle_dir/tree" || exit
        for n in "${!idle_steps[@]}"; do
            began=$SECONDS status=0
            chrt --idle 0 bash -c "${idle_steps[n]}" >"../$n.log" 2>&1 || status=$?
            echo "$((SECONDS - began)) $status" >"../$n.result"
            [ "$status" -eq 0 ] || touch "$IDLE_FAILURE"
        done
    ) </dev/null &
    idle_group=$!
    set +m
    trap 'kill -- "-$idle_group" 2>/dev/null || true; rm -rf "$idle_dir"' EXIT
}

# Waits for the idle steps, prints their output, and counts them.
await_idle_steps() {
    local began=$SECONDS n seconds status
    wait "$idle_group"
    for n in "${!idle_steps[@]}"; do
        printf '\n##### %s\n' "${idle_steps[n]}"
        cat "$idle_dir/$n.log"
        read -r seconds status <"$idle_dir/$n.result"
        record "in idle time: ${idle_steps[n]}" "$seconds" "$status" "$idle_dir/$n.log"
    done
    record 'waiting for these' $((SECONDS - began)) 0 /dev/null
}

# Lists the steps with their times, and exits.
finish() {
    printf '%s\n' '' "${summary[@]}"
    totals
    exit
}

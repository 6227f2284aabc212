# Measures the time that a lock adds to a request. Sourced by `run`.
# Invariant: all contenders have the same round trip, and all that flush have the same slow disk.
# shellcheck disable=SC2034,SC2154 # This file shares its variables with `run`.

# The largest ratio to ShedLock's statements, by form and number of workers.
declare -A request_targets=([extension_1]=0.85 [extension_4]=0.85 [extension_16]=1.0 [hosted_1]=1.0 [hosted_4]=1.0 [hosted_16]=1.25)

# Restarts PostgreSQL and replaces the durable Redis, so the other rows have to run first.
slow_down_disks() {
    local data as_owner=() library=$LEASE_SOCKET_DIR/slow_disk.so # where the server's user can read it
    "${CXX:-g++}" -std=c++23 -O2 -shared -fPIC -o "$library" bench/clients/slow_disk.cpp
    chmod a+rx "$library"
    data=$(sql 'SHOW data_directory')
    [ -O "$data" ] || as_owner=(test/harness/as-user "$(stat -c %U "$data")")
    "${as_owner[@]}" env -C "$data" "LD_PRELOAD=$library" pg_ctl -s -D "$data" -l "$LEASE_LOG" restart </dev/null
    server_pids[postgres]=$(head -n 1 "$data/postmaster.pid")
    grep -q slow_disk "/proc/${server_pids[postgres]}/maps" || die 'PostgreSQL has not loaded slow_disk.so.'
    LD_PRELOAD=$library start_redis always --appendonly yes --appendfsync always
}

request_line() { printf '| %-7s | %-30s | %7s | %6s | %6s | %-22s | %-15s | %-11s |\n' "$@"; }

# request_times NAME: prints the mean and the 99th percentile of all its requests, in milliseconds.
request_times() {
    awk -v name="$1" '$1 ~ /^rate_[0-9]+$/ && $3 == name { print $4 * 1000 }' "$results" | sort -g |
        awk '{ time[NR] = $1; sum += $1 } END { printf "%.1f %.1f\n", sum / NR, time[NR - int(NR / 100)] }'
}

# report_requests NAME TITLE WORKERS
report_requests() {
    local mean percentile target=${request_targets[$1_$3]:-}
    read -r mean percentile < <(request_times "$1")
    # A rate is the inverse of a mean time, so ShedLock's rate is the numerator.
    sed -i '/^rate_ratio /d' "$results"
    record_ratios rate - shedlock "$1"
    request_line request "$2" "$3" "$mean" "$percentile" "$(ratio_cells rate - shedlock)" "$(cpu_cell rate - "$1")" \
        "$(middle rate_ratio - shedlock | awk -v target="$target" 'target { print target, ($1 > target ? "missed" : "met") }')"
}

# With BENCH_AGAINST, the libraries of that release take the place of Redis.
measure_requests() {
    local workers form peer peers=(shedlock)
    [ -n "${BENCH_AGAINST:-}" ] || peers+=(always redis)
    part "$name: milliseconds that a lock adds to a request, with a round trip of 1 ms and a flush of 2 ms"
    request_line row lock workers mean p99 'ratio | spread' CPU target --- --- ---: ---: ---: '---: | ---' --- ---
    for workers in ${BENCH_CLIENTS:-1 4 16}; do
        for form in extension hosted; do
            new_database "$form"
            start "$form" library "$workers" "$form" distant
            [ -z "${BENCH_AGAINST:-}" ] || start "released_$form" released "$workers" "$form" distant
        done
        for peer in "${peers[@]}"; do start "$peer" "$peer" "$workers" hosted distant; done
        warm_up_programs "$warm_up" request
        : >"$results"
        take_turns rate - request
        for form in extension hosted; do
            report_requests "$form" "${titles[$form]:-$form}" "$workers"
            [ -z "${BENCH_AGAINST:-}" ] || report_requests "released_$form" "${titles[$form]:-$form}, ${titles[released]}" "$workers"
        done
        for peer in "${peers[@]}"; do report_requests "$peer" "${titles[$peer]}" "$workers"; done
        stop_programs
    done
}

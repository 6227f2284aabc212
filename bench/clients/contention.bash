# Measures processes that wait for one name, directly and through PgBouncer. Sourced by `run`.
# Invariant: the pool has a connection for each process, so that only the way of waiting differs.
# shellcheck disable=SC2034,SC2154 # This file shares its variables with `run`.

declare -A contention_targets=([direct_extension]=0.95 [direct_hosted]=0.6 [pooled_extension]=0.95 [pooled_hosted]=0.95)

# Starts PgBouncer in transaction mode, as the user of the server, because it refuses root.
start_pooler() {
    local data as_owner=() settings=$LEASE_SOCKET_DIR/pgbouncer.ini
    data=$(sql 'SHOW data_directory')
    [ -O "$data" ] || as_owner=(test/harness/as-user "$(stat -c %U "$data")")
    ports[pooler]=$(free_port)
    printf '%s\n' '[databases]' "* = host=127.0.0.1 port=$PGPORT user=secret password=right" '[pgbouncer]' \
        'listen_addr = 127.0.0.1' "listen_port = ${ports[pooler]}" 'unix_socket_dir =' 'auth_type = any' 'pool_mode = transaction' \
        'default_pool_size = 10' 'max_client_conn = 400' 'ignore_startup_parameters = extra_float_digits, options' >"$settings"
    chmod a+r "$settings"
    "${as_owner[@]}" env "PATH=$PATH:/usr/sbin" pgbouncer -q "$settings" &
    sessions+=($!)
    await pg_isready -p "${ports[pooler]}" || die 'PgBouncer did not start.'
}

# start_contenders SIDE COMMAND FORM PORT
start_contenders() {
    local words
    read -ra words <<<"$2"
    start_program "$1" postgres env "PGDATABASE=$3" PGUSER=secret PGPASSWORD=right "PGPORT=$4" \
        bench/clients/several "${BENCH_CLIENTS:-4}" "${words[@]:1}" library 1
}

contention_line() { printf '| %-10s | %-30s | %7s | %7s | %-22s | %-11s |\n' "$@"; }

measure_contention() {
    local form way port
    part "$name: locks per second of ${BENCH_CLIENTS:-4} processes that hold one name for 1 ms"
    contention_line row setup library "$release" 'ratio | spread' target --- --- ---: ---: '---: | ---' ---
    for form in extension hosted; do
        for way in direct pooled; do
            port=$PGPORT
            [ "$way" = direct ] || port=${ports[pooler]}
            [ "$way" = pooled ] || new_database "$form"
            start_contenders library "$current" "$form" "$port"
            start_contenders released "$released" "$form" "$port"
            warm_up_programs "$warm_up" queue
            : >"$results"
            take_turns rate - queue
            record_ratios rate - library released
            contention_line contention "$way; ${titles[$form]:-$form}" "$(printf %.0f "$(middle rate - library)")" \
                "$(printf %.0f "$(middle rate - released)")" "$(ratio_cells rate - library)" \
                "$(check_target "$(middle rate_ratio - library)" "all=${contention_targets[${way}_$form]}")"
            stop_programs
        done
    done
}

server_ticks() { cat /proc/[0-9]*/stat 2>/dev/null | awk -v server="${server_pids[postgres]}" '{ sub(/\(.*\)/, "name") } $4 == server { n += $14 + $15 } END { print n }'; }

# Each waiter is a leasectl process, which polls at the pace of the libraries, but shares no statement.
measure_standbys() {
    local form count=300 before waiters until
    part "percent of the server's $(nproc) cores that $count waiters for one name use through PgBouncer"
    for form in extension hosted; do
        new_database "$form"
        sql "SELECT lease_try('turn', 'holder', '1 h')" "$form" >/dev/null
        waiters=()
        while [ ${#waiters[@]} -lt "$count" ]; do
            leasectl run turn -d "$form" -p "${ports[pooler]}" --wait 5min -- true 2>/dev/null &
            waiters+=($!)
        done
        until=$((SECONDS + 60))
        until [ "$(sql 'SELECT waiters FROM leases' "$form")" -eq "$count" ]; do
            ((SECONDS < until)) || die 'Not all waiters have a place.'
            sleep 1
        done
        sleep 5 # Their pauses grow while the queue stands still.
        before=$(server_ticks)
        sleep 10
        printf '%s: %.1f (at most 10)\n' "${titles[$form]:-$form}" "$(divide $((($(server_ticks) - before) * tick_microseconds)) $((100000 * $(nproc))))"
        kill "${waiters[@]}"
        wait "${waiters[@]}" || true
    done
}

# Compares programs that keep running and take short turns. Sourced instead of lib.bash, never run.
# A machine's speed drifts over seconds, so rates vary far more than the ratio of two rates from the same round of turns.
# A program reads lines that end with the length of a turn, answers each with "OPERATIONS SECONDS [FIGURE...]",
# and exits at the end of its input.
# Invariant: only one program works at a time.
# shellcheck source=bench/lib.bash
. "$(dirname "${BASH_SOURCE[0]}")/lib.bash"
turns=${BENCH_ROUNDS:-13}
turn_seconds=${BENCH_SECONDS:-0.25}
tick_microseconds=$((1000000 / $(getconf CLK_TCK)))
running=() # the names of the programs, in the order of their next turns
declare -A pids inputs outputs servers
declare -A server_pids=([postgres]=$(sql "SELECT split_part(pg_read_file('postmaster.pid'), E'\n', 1)"))
trap 'close_inputs; clean_up' EXIT

divide() { awk -v a="$1" -v b="$2" 'BEGIN { print a / b }'; }

# start_program NAME SERVER COMMAND...: SERVER is the key in server_pids of the server that the program uses.
start_program() {
    local input output
    rm -f "$dir/$1".{in,out}
    mkfifo "$dir/$1".{in,out}
    "${@:3}" <"$dir/$1.in" >"$dir/$1.out" &
    exec {input}>"$dir/$1.in" {output}<"$dir/$1.out"
    running+=("$1")
    pids[$1]=$! inputs[$1]=$input outputs[$1]=$output servers[$1]=${server_pids[$2]}
}

close_inputs() {
    local name input output
    for name in "${running[@]}"; do
        input=${inputs[$name]} output=${outputs[$name]}
        exec {input}>&- {output}<&-
    done
}

stop_programs() {
    local name
    close_inputs
    for name in "${running[@]}"; do wait "${pids[$name]}"; done
    running=()
}

# ask NAME WORD...: sends a line to the program, and puts the words of its response into the array `response`.
ask() {
    echo "${@:2}" >&"${inputs[$1]}"
    read -r -t 120 -u "${outputs[$1]}" -a response || {
        kill "${pids[$1]}" 2>/dev/null || true
        die "$1 gave no answer to: ${*:2}"
    }
}

# cpu_ticks NAME: prints the CPU time so far of the program, and of its server with all child processes.
cpu_ticks() {
    { cat /proc/[0-9]*/stat 2>/dev/null || true; } | awk -v client="${pids[$1]}" -v server="${servers[$1]}" '
        { sub(/\(.*\)/, "name"); ticks = $14 + $15 + $16 + $17 }
        $1 == client { of_client += ticks }
        $1 == server || $4 == server { of_server += ticks }
        END { print of_client + 0, of_server + 0 }'
}

# warm_up_programs SECONDS [WORD...]: gives each program so many seconds that do not count. They take turns here too,
# because a program that rests for the whole warm-up of another may close its connections.
warm_up_programs() {
    local name quarters
    for ((quarters = $(awk -v seconds="$1" 'BEGIN { print int(seconds * 4) }'); quarters > 0; quarters--)); do
        for name in "${running[@]}"; do ask "$name" "${@:2}" 0.25; done
    done
}

# take_turns PART X [WORD...]: records each program's rate in each turn as PART, and the further figures of its
# responses as PART_1, PART_2 and so on. PART_cpu_client and PART_cpu_server get the microseconds per operation over
# all turns, because the kernel's clock ticks are too coarse for one turn.
take_turns() {
    local turn name before i reversed
    for ((turn = 0; turn < turns; turn++)); do
        reversed=()
        for name in "${running[@]}"; do
            before=$(cpu_ticks "$name")
            ask "$name" "${@:3}" "$turn_seconds"
            echo "$name ${response[0]} ${response[1]} $before $(cpu_ticks "$name")"
            for ((i = 2; i < ${#response[@]}; i++)); do record "$1_$((i - 1))" "$2" "$name" "${response[i]}"; done
            reversed=("$name" "${reversed[@]}")
        done
        running=("${reversed[@]}") # so that a steady drift favours nobody
    done >"$dir/turns"
    awk -v part="$1" -v x="$2" -v tick="$tick_microseconds" '
        { print part, x, $1, $2 / $3; operations[$1] += $2; client[$1] += $6 - $4; server[$1] += $7 - $5 }
        END {
            for (name in operations) {
                print part "_cpu_client", x, name, client[name] * tick / operations[name]
                print part "_cpu_server", x, name, server[name] * tick / operations[name]
            }
        }' "$dir/turns" >>"$results"
}

# record_ratios PART X NAME BASE: records NAME's figure divided by BASE's as PART_ratio, for each round.
record_ratios() {
    local ratio
    for ratio in $(paste <(by_round "$1" "$2" "$3") <(by_round "$1" "$2" "$4") | awk 'NF == 2 { print $1 / $2 }'); do
        record "$1_ratio" "$2" "$3" "$ratio"
    done
}

# summary PART X NAME: prints the median, minimum, maximum, count, lower quartile and upper quartile, if there are figures.
summary() {
    figures "$@" | awk '
        function quantile(q,    at) { at = 1 + q * (NR - 1); return v[int(at)] + (at - int(at)) * (v[int(at) + 1] - v[int(at)]) }
        { v[NR] = $1 }
        END { if (NR) printf "%.6g %.6g %.6g %d %.6g %.6g\n", quantile(0.5), v[1], v[NR], NR, quantile(0.25), quantile(0.75) }'
}

# ratio_cells PART X NAME: prints two cells of a table, the median ratio and its quartiles.
ratio_cells() { summary "$1_ratio" "$2" "$3" | awk '{ printf "%.3g | %.3g to %.3g", $1, $5, $6 } END { if (!NR) printf "- | -" }'; }

# cpu_cell PART X NAME: prints the microseconds per operation as "CLIENT + SERVER".
cpu_cell() {
    paste <(middle "$1_cpu_client" "$2" "$3") <(middle "$1_cpu_server" "$2" "$3") | awk '{ printf "%.1f + %.1f", $1, $2 } END { if (!NR) printf "-" }'
}

describe_method() {
    machine | sed '$d'
    echo "$turns turns of $turn_seconds s. A ratio is the median of the turns, and its spread is their middle half."
    echo 'CPU is the microseconds of client + server per operation.'
}

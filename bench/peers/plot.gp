# plot.gp CSV SVG: the curves of `make bench-peers` as one picture. (gnuplot -c plot.gp ...)
# Contenders whose names do not explain them; bench/sql has the statements:
#   durable_commit, two_commits   an empty durable commit; the same and one that is not durable
#   lease_grace, lease_hosted     with lease.recovery_grace; the hosted script
#   advisory_lock                 for the hand-over, with one durable commit
#   heartbeat                     a row with a time that the holder renews
#   redis, redis_always           SET NX PX, and a script that compares and deletes; always: appendfsync
#   redis_pipelined               16 commands at a time
#   lease_function_call, redis_threads   clients of the same kind, with one thread each
#   etcd, etcd_looking            a transaction that creates a key in a session; looking: reads the key first
csv = ARG1
set terminal svg size 800,1260 font "sans,14" background "white"
set output ARG2
set datafile separator ","
set logscale xy
set format "%.0s%c"
set grid
set key below maxrows 6 samplen 1 noenhanced

array curve = ["tries", "cycles", "handover", "versions", "renewals", "rows"]
array label = ["clients", "clients", "waiting clients", "dead versions below an old snapshot", "leases", "locks in the table"]
array heading = ["Failed tries per second", \
    "Acquire and release, pairs per second", \
    "Hand-over, µs (thin: 99th percentile)", \
    "Acquire and release by one client, µs", \
    "Renewals by one client, per second", \
    "Failed try for a random lock, µs"]
array contenders = ["lease lease_hosted select_1 advisory_lock shedlock for_update upsert redis redis_pipelined etcd etcd_looking", \
    "lease lease_grace lease_hosted two_selects durable_commit shedlock heartbeat redis redis_always etcd", \
    "lease advisory_lock for_update redis etcd", \
    "lease shedlock heartbeat", \
    "lease_renew_all lease_renew heartbeat redis_pipelined", \
    "lease shedlock"]

# A contender has one colour in all curves.
array colours = ["#d62728", "#1f77b4", "#2ca02c", "#9467bd", "#8c564b", "#e377c2", "#7f7f7f", "#ff7f0e", "#17becf", "#bcbd22", "#000000"]
order = "lease|lease_renew_all select_1|two_selects|lease_renew advisory_lock|durable_commit shedlock for_update|lease_grace redis redis_pipelined|redis_always etcd etcd_looking heartbeat|upsert lease_hosted"
among(list, name) = strstrt("|".list."|", "|".name."|") > 0
place(name) = sum [k=1:words(order)] (among(word(order, k), name) ? k : 0)
colour(name) = colours[place(name) + (place(name) == 0)] # of a loop with no steps one is looked at

# Points of one contender in one curve follow each other in the file.
x(name, contender) = strcol(1) eq name && strcol(3) eq contender ? $2 : NaN
has(name) = int(system("grep -c '^".name.",' '".csv."' || true"))

set multiplot layout 3,2
do for [p=1:6] {
    if (!has(curve[p])) { set multiplot next; continue }
    set xlabel label[p]
    set title heading[p]
    set key width (words(contenders[p]) > 3 ? -4 : 0) # else long names take a column for themselves
    tails = has(curve[p]."_p99") ? contenders[p] : ""
    plot for [i=1:words(contenders[p])] csv using (x(curve[p], word(contenders[p], i))):5:6:7 with yerrorlines \
            lc rgb colour(word(contenders[p], i)) lw (i == 1 ? 3 : 1.3) pt 7 ps 0.4 title word(contenders[p], i), \
        for [i=1:words(tails)] csv using (x(curve[p]."_p99", word(tails, i))):5 with lines \
            lc rgb colour(word(tails, i)) lw 0.7 dt 2 notitle
}
unset multiplot

#!/usr/bin/env bash
# Tests the harness. It waits for all processes that a test leaves behind, even if the first process does not
# reap them (as in a container). It returns the status of the command, and ends a test that hangs.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
under=test/harness/reaper

status_of() {
    local rc=0
    "$@" || rc=$?
    printf '%s' "$rc"
}
# shellcheck disable=SC2016 # for the inner shell
takes_orphans() {
    "$under" bash -c '(sleep 1 & echo $! >"$0/orphan"); grep -qx "PPid:.$PPID" "/proc/$(cat "$0/orphan")/status"' "$dir"
}
passes_signals_on() {
    local pid
    # shellcheck disable=SC2016
    "$under" bash -c 'trap "exit 5" TERM; echo >"$0/ready"; while :; do sleep 0.05; done' "$dir" &
    pid=$!
    until [ -e "$dir/ready" ]; do sleep 0.05; done
    kill -TERM "$pid"
    wait "$pid"
    [ $? = 5 ]
}
ends_in_time() {
    local rc=0 said began=$SECONDS
    said=$("$under" --limit=1 sleep 60 2>&1) || rc=$?
    [ "$rc $said" = '143 sleep 60: did not end within 1 s' ] && [ $((SECONDS - began)) -lt 30 ]
}
# After the end of the command, no process has its output open.
leaves_nobody() {
    local said began=$SECONDS
    # shellcheck disable=SC2016
    said=$("$under" --limit=60 bash -c 'sleep 60 & echo $!')
    [ $((SECONDS - began)) -lt 30 ] && ! kill -0 "$said" 2>/dev/null
}
# Prints the closing line of a run with these idle steps, and its exit status.
idle_run() {
    local rc=0
    mkdir -p "$dir/idle"
    # shellcheck disable=SC2016
    bash -euc '. test/harness/lib.bash; . test/harness/steps.bash; cd "$0"; start_idle_steps "$@"; await_idle_steps
        ${THEN:+step $THEN}; finish' \
        "$dir/idle" "$@" >"$dir/idle.log" || rc=$?
    echo "$(tail -n 1 "$dir/idle.log"): $rc"
}
# Prints what a machine without apt-get, a compiler and a server lacks for make test, and the exit status.
lacks_on_bare_machine() {
    local program
    mkdir -p "$dir/bare"
    for program in bash cut dirname echo find realpath sed sort tail xargs; do ln -sf "$(type -P "$program")" "$dir/bare/"; done
    PATH=$dir/bare PG_CONFIG=pg_config SUITES=regress test/harness/deps test 2>&1
    echo "status $?"
}
# build_progress LAST_COMMAND: prints the progress of a build of 25 files, and its exit status.
build_progress() {
    printf 'all: %s; %s\n%%.o: ; true -c -o $@\n' "$(echo {1..25}.o)" "$1" >"$dir/build.mk"
    status_of test/harness/progress make -f "$dir/build.mk" 2>/dev/null | xargs
}
# load_with_newer_headers FUNCTION: checks a library that calls this function, and claims to be for a later minor version.
load_with_newer_headers() {
    echo '#define PG_VERSION "99.1"' >"$dir/pg_config.h"
    printf '#!/bin/sh\necho %s\n' "$dir" >"$dir/pg_config" && chmod +x "$dir/pg_config"
    cc -shared -fPIC -x c -o "$dir/library.so" - <<<"void $1(void); void call(void) { $1(); }" &&
        PG_CONFIG=$dir/pg_config test/harness/check-load "$BINDIR/postgres" "$dir/library.so" 2>&1
    echo "status $?"
}
# headers_for VERSION: prints the headers that deps chooses for a server of this version, if apt has 15.18 and 15.20.
# shellcheck disable=SC2317 # of_installed calls the two functions
headers_for() (
    installed=$1
    dpkg-query() { echo "$installed"; }
    apt-cache() { printf 'postgresql-server-dev-15 | %s | mirror\n' 15.20-1 15.18-1; }
    eval "$(sed -n '/^of_installed()/,/^}/p' test/harness/deps)"
    of_installed postgresql-server-dev-15
)
ok "the headers of the server's own version are preferred" test "$(headers_for 15.18-1)" = postgresql-server-dev-15=15.18-1
ok 'if apt lacks those, it installs the newest' test "$(headers_for 15.17-1)" = postgresql-server-dev-15
ok 'newer headers are accepted if the library loads' test "$(load_with_newer_headers CommandCounterIncrement)" = 'status 0'
ok 'otherwise the build fails with a remedy' grep -qz 'undefined symbol: added_later.*Upgrade the server.*status 1' <<<"$(load_with_newer_headers added_later)"
ok 'a log shows every tenth file of a build' test "$(build_progress true)" = 'Compiling file 10 of up to 25 Compiling file 20 of up to 25 0'
ok 'a failed build keeps its exit status' test "$(build_progress false)" = 'Compiling file 10 of up to 25 Compiling file 20 of up to 25 2'
ok 'without apt-get, one message lists all that is missing' diff <(lacks_on_bare_machine | sed -E 's/-([0-9]+|all)\b//g') - <<'END'
There is no apt-get here, so install the equivalents of these packages of Debian:
  needed: g++ perl postgresql-server-dev
  for parts that are left out otherwise: libpq-dev
If PostgreSQL is installed, name its pg_config: make test PG_CONFIG=path
status 1
END
for program in apt-get sudo; do printf '#!/bin/sh\n: >%s/called\n' "$dir" >"$dir/bare/$program" && chmod +x "$dir/bare/$program"; done
ok 'NO_INSTALL lists what is missing, and fails' grep -Eqz '^NO_INSTALL is set.*needed: g\+\+ .*status 1' <<<"$(NO_INSTALL=1 lacks_on_bare_machine)"
ok 'it calls neither apt-get nor sudo' test ! -e "$dir/called"
for script in test/package/{cpp,go,java,node,python}.bash; do
    ok "$script refuses to run outside the harness" grep 'Run: test/harness/beside-server' <<<"$(PGHOST=$dir "$script" 2>&1)"
done
ok 'idle steps are counted' test "$(idle_run 'echo 2 passed, 0 failed' 'echo 3 passed, 0 failed')" = '5 passed, 0 failed: 0'
ok 'one that fails without a count fails the run' test "$(idle_run false 'echo 3 passed, 0 failed')" = '3 passed, 1 failed: 1'
ok 'a step follows them' test "$(THEN='echo 4 passed, 0 failed' idle_run true)" = '4 passed, 0 failed: 0'
ok 'but not after a failure' test "$(THEN='echo 4 passed, 0 failed' idle_run false)" = '0 passed, 1 failed: 1'
ok 'orphans are waited for' takes_orphans
ok 'a command ends when its time is up' ends_in_time
ok 'and so do the processes that it left behind' leaves_nobody
ok 'an exit status is passed on' test "$(status_of "$under" sh -c 'exit 7')" = 7
# shellcheck disable=SC2016
ok 'and a death by a signal' test "$(status_of "$under" sh -c 'kill -KILL $$')" = 137
ok 'TERM goes on to the command' passes_signals_on
done_testing

#!/usr/bin/env bash
# The README's first commands either work, or name their remedy.
. test/pgxs/lib.bash
[ "${1:-}" = running ] || exec test/harness/with-server "$0" running
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
copy_tree "$dir/tree" --exclude='./build/[0-9]*' # the harness has built it, so make only installs
cd "$dir/tree" || exit

# The folder $root stands for the root of the user's machine.
root=$dir/root
sudo() { "$@" "DESTDIR=$root"; }
readme_line() { grep "$1" README.md; }
runs_job() {
    local line
    line=$(readme_line '^leasectl run')
    psql -Xqc 'CREATE EXTENSION lease' &&
        PATH=$root/usr/local/bin:$root/usr/bin /bin/sh -c "${line% -- *} -- /bin/echo reported" | grep -x reported
}
ok "the README's install line succeeds" eval "$(readme_line '^make.* install')"
ok "the README's leasectl line then runs its job" runs_job
ok 'the manual page is where man looks for it' test -e "$root/usr/local/share/man/man1/leasectl.1"

# build_says TEXT HEADERS: make fails with this folder of server headers. Its first error has the text, and no other
# error gives advice.
build_says() {
    ! make -s -j 1 "includedir_server=$2" 2>"$dir/errors" && cat "$dir/errors" &&
        grep -m 1 'error:' "$dir/errors" | grep "$1" && [ "$(grep -c 'error:.*PG_CONFIG' "$dir/errors")" = 1 ]
}
too_old='lease needs PostgreSQL 15 or later'
mkdir "$dir/14"
echo '#define PG_VERSION_NUM 140020' >"$dir/14/postgres.h"
ok "without the server's headers, make names their package" build_says postgresql-server-dev-NN "$dir/missing"
ok 'for PostgreSQL 14, make names the oldest supported version' build_says "$too_old" "$dir/14"

# This is a PostgreSQL 14 whose headers are not installed yet.
cat >"$dir/pg_config" <<END
#!/bin/sh
case \$1 in
    --version) echo 'PostgreSQL 14.20 (Ubuntu 14.20-0ubuntu0.22.04.1)' ;;
    --includedir-server) echo '$dir/missing' ;;
    *) exec '$PG_CONFIG' "\$@" ;;
esac
END
chmod 755 "$dir/pg_config"
export PG_CONFIG=$dir/pg_config NO_INSTALL=1

# refuses COMMAND...: the command fails, and its first line says that the server is too old.
refuses() { ! "$@" >"$dir/output" 2>&1 && cat "$dir/output" && head -n 1 "$dir/output" | grep "$too_old"; }
ok 'make demo refuses PostgreSQL 14 before it asks for packages' refuses make -s demo
ok 'make test does the same' refuses make -s test
ok 'the sandbox refuses it before it builds' refuses test/harness/sandbox true

for target in leasectl hosted uninstall clean; do
    ok "make $target needs neither a newer server nor its headers" make "$target" "includedir_server=$dir/missing" "DESTDIR=$root"
done
done_testing

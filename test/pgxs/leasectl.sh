#!/usr/bin/env bash
# leasectl loads the libpq of the server that it was built for, and a changed flag builds it again.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
copy_tree "$dir/tree" # the harness has built it, so make only links
cd "$dir/tree" || exit

# The files of a PostgreSQL outside the loader's path.
mkdir -p "$dir/lib/pgxs/src/makefiles"
cp -P "$("$PG_CONFIG" --libdir)"/libpq.so* "$dir/lib"
cat >"$dir/pg_config" <<END
#!/bin/sh
case \$1 in
    --libdir) echo '$dir/lib' ;;
    --pgxs) echo '$dir/lib/pgxs/src/makefiles/pgxs.mk' ;;
    --configure) echo "\$CONFIGURED" ;;
    *) exec '$PG_CONFIG' "\$1" ;;
esac
END
chmod 755 "$dir/pg_config"
global=$dir/lib/pgxs/src/Makefile.global

loads_own_libpq() { make leasectl "PG_CONFIG=$dir/pg_config" && ldd build/leasectl/leasectl | grep -F "=> $dir/lib/libpq"; }
has_no_rpath() { make leasectl "$@" && ! readelf -d build/leasectl/leasectl | grep -E 'R(UN)?PATH'; }

CONFIGURED="'--prefix=$dir'" ok 'leasectl loads the libpq of a server in another directory' loads_own_libpq
CONFIGURED="'--disable-rpath'" ok 'it has no rpath if configure was told so' has_no_rpath "PG_CONFIG=$dir/pg_config"
printf 'enable_rpath\t= no\n' >"$global"
ok 'nor if only PGXS says so' has_no_rpath "PG_CONFIG=$dir/pg_config"
printf 'enable_rpath\t= yes\n' >"$global"
ok 'it has one if PGXS has one' loads_own_libpq
[[ $("$PG_CONFIG" --version) != *Debian* ]] || ok "for Debian's server it has none" has_no_rpath

# timers_with FLAG NUMBER: after a build with this flag, the object for Linux needs so many calls that create a timer.
timers_with() {
    local object=$PWD/build/leasectl/os/system_linux.o
    make -f clients/leasectl/leasectl.mk "$1" "$object" && [ "$(nm "$object" | grep -c timerfd_create)" = "$2" ]
}
ok 'LEASECTL_PORTABLE=1 leaves the calls of Linux out' timers_with LEASECTL_PORTABLE=1 0
ok 'without the flag they are built again' timers_with LEASECTL_PORTABLE= 1

compiles_with_only() { make -n | grep -F leasectl/main.cpp | grep -E "^[^ ]+ $1 -std=c\+\+23"; }
CXXFLAGS=-O1 ok "a plain make passes on the environment's CXXFLAGS, not the extension's" compiles_with_only -O1
done_testing

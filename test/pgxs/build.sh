#!/usr/bin/env bash
# Builds in the ways of PGXS users: in place, in another directory, and with DESTDIR. The library must keep
# the rules for C++ in the server.
. test/pgxs/lib.bash
. test/lint/symbols.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

builds_without_warning() {
    make "$@" >"$dir/log" 2>&1 || {
        cat "$dir/log"
        return 1
    }
    ! grep -A 5 -i 'warning' <(sed 's/-W[^ ]*//g' "$dir/log")
}

has_no_built_files() { diff -r "$1" "$dir/clean"; }

# compiled_again OBJECT HEADER: `make OBJECT` compiles it after a change of HEADER.
compiled_again() {
    touch "$2"
    make "$1" && [ "$1" -nt "$2" ]
    local status=$?
    touch -r "$dir/clean/$2" "$2"
    return "$status"
}

# In place. The harness has just built this tree, so nothing is compiled again.
copy_sources "$dir/clean"
copy_tree "$dir/here"
cd "$dir/here" || exit
for object in src/*.o src/*/*.o; do # a tree in use has objects of sources that were moved
    [ -e "${object%.o}.cpp" ] || rm -f "$object" "${object%.o}.d"
done
ok 'make after a build does nothing' does_nothing
ok 'a header of the core is a dependency' compiled_again src/lease/grant.o src/core/tenure.hpp
leaves_object() { ! compiled_again "$@"; }
ok 'a header that an object does not include is none' leaves_object src/session/caller.o src/keeper/round.hpp
ok 'make install DESTDIR=' make install DESTDIR="$dir/dest-here"
ok 'it installs these files' installed_in "$dir/dest-here"
ok 'the manual page is there' grep -q 'leasectl' "$dir/dest-here$("$PG_CONFIG" --mandir)/man1/leasectl.1"
ok 'make install NO_INSTALL=1' make install NO_INSTALL=1 DESTDIR="$dir/dest-option"
ok 'it installs all files, because that option is for the tests' installed_in "$dir/dest-option"
NO_INSTALL=1 ok 'make install with NO_INSTALL in the environment, as the harness runs it' make install DESTDIR="$dir/dest-harness"
ok 'that installs all files too' installed_in "$dir/dest-harness"
ok 'the harness gets the option next to a target of PGXS' grep "NO_INSTALL='1' .*run demo" <<<"$(make -n installdirs demo NO_INSTALL=1)"
ok 'make install where a program goes elsewhere' make install DESTDIR="$dir/dest-local" \
    bindir=/opt/bin mandir=/opt/man completionsdir=/opt/completions
ok 'it goes there' installed_in "$dir/dest-local" \
    /opt/bin/leasectl /opt/man/man1/leasectl.1 /opt/completions/leasectl
touch "$dir/dest-local$("$PG_CONFIG" --sharedir)/extension/lease--1.9.sql"
ok 'make uninstall, where an earlier version has left its install script' make uninstall DESTDIR="$dir/dest-local" \
    bindir=/opt/bin mandir=/opt/man completionsdir=/opt/completions
ok 'no file is left' bash -c "! find '$dir/dest-local' -type f | grep ."
ok 'without scdoc' make install SCDOC= DESTDIR="$dir/dest-plain"
ok 'all but the manual page is installed' installed_in "$dir/dest-plain" \
    "$("$PG_CONFIG" --bindir)/leasectl" "$completions/leasectl"
ok 'without the headers of libpq' make install includedir=/none DESTDIR="$dir/dest-server"
ok 'all but leasectl is installed' installed_in "$dir/dest-server" none
ok 'make says in one line that it leaves leasectl out' \
    test "$(make -s includedir=/none -o lease.so -o .flags all 2>&1 | grep -c leasectl)" = 1

# A machine with the headers of libpq, but without a server and PGXS.
cat >"$dir/pg_config" <<END
#!/bin/sh
[ "\$1" != --pgxs ] || set -- --none
exec '$PG_CONFIG' "\$@"
END
chmod 755 "$dir/pg_config"
program() {
    command make "PG_CONFIG=$dir/pg_config" bindir=/opt/bin mandir=/opt/man completionsdir=/opt/completions \
        DESTDIR="$dir/dest-program" "$@"
}
ok 'make leasectl needs no PGXS' program leasectl
ok 'neither does make install-leasectl' program install-leasectl
ok 'it installs leasectl alone' diff <(cd "$dir/dest-program" && find . -type f | sort) \
    <(printf './opt/%s\n' bin/leasectl completions/leasectl man/man1/leasectl.1)
ok 'make uninstall-leasectl' program uninstall-leasectl
ok 'it removes them' bash -c "! find '$dir/dest-program' -type f | grep ."

# Builds in another directory: by -f beside a build in the tree, with other flags, which must not mix, and
# without leasectl. Then by VPATH= with a link to the Makefile.
mkdir "$dir/f" "$dir/vpath"
cd "$dir/f" || exit
other=(WERROR=1 CXXFLAGS=-O0 LEASECTL= -f "$dir/here/Makefile")
ok 'make -f elsewhere, WERROR=1' make "${other[@]}"
ok 'it has its own library' test -e lease.so
ok 'again, it does nothing' does_nothing "${other[@]}"
ok 'make -f install DESTDIR=' make "${other[@]}" install DESTDIR="$dir/dest-f"
cd "$dir/vpath" || exit
ln -s "$dir/clean/Makefile" .
export CXXFLAGS=-O2 # leasectl compiles a third faster without -g
ok 'make VPATH=' builds_without_warning VPATH="$dir/clean"
ok 'make VPATH= install DESTDIR=' make VPATH="$dir/clean" install DESTDIR="$dir/dest-vpath"
cd "$dir/here" || exit
ok 'make clean' make clean
ok 'it leaves the sources only' has_no_built_files "$dir/here"
ok 'make -f installs the same files, but those of leasectl' installed_in "$dir/dest-f" none
ok 'make VPATH= installs the same files' installed_in "$dir/dest-vpath"
ok 'make -f elsewhere clean' make -C "$dir/f" -f "$dir/here/Makefile" clean
ok 'nothing is left there but directories' bash -c "! find '$dir/f' -type f -o -type l | grep ."

# `make lint` checks the same, but only with one server and compiler.
ok 'the library needs nothing of C++ that throws or allocates' throws_nothing "$dir/vpath/lease.so"
ok 'the library exports its entry points only' exports_entry_points "$dir/vpath/lease.so"
done_testing

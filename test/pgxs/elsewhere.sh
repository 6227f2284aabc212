#!/usr/bin/env bash
# Installs the extension outside the folders of the server, and loads it from there: after make install prefix=, and
# in the harness's copy of the server.
. test/pgxs/lib.bash
. test/harness/lib.bash
. test/harness/fresh-build.bash
dir=$(realpath "$(mktemp -d)")
trap 'rm -rf "$dir"' EXIT
find_server
major=$("$PG_CONFIG" --version | sed 's/^PostgreSQL \([0-9]*\).*/\1/')
copy_tree "$dir/tree"
cd "$dir/tree" || exit

# loads_from FOLDER [-c SETTING]...: a server with only these settings grants a lease, by the library in FOLDER.
loads_from() {
    TEMP_CONFIG=/dev/null test/harness/with-server "${@:2}" psql -XAtq -c 'CREATE EXTENSION lease' \
        -c "SELECT lease_try('job', 'me', '1 h') AND strpos(pg_read_file('/proc/self/maps'), '$1/lease.so') > 0" | grep -x t
}

# Unlike the sandbox's server, this one has only the scripts that `make install` installs.
creates_each_version() {
    local versions
    mapfile -t versions < <(releases . | cut -d ' ' -f 1 | cut -d . -f 1,2 | uniq)
    printf "CREATE EXTENSION lease VERSION '%s'; SELECT extversion FROM pg_extension WHERE extname = 'lease'; DROP EXTENSION lease;" "${versions[@]}" |
        TEMP_CONFIG=/dev/null test/harness/with-server psql -XAtq | diff - <(printf '%s\n' "${versions[@]}")
}

# has_files PREFIX SUBFOLDER: PREFIX has exactly the files of an installation.
has_files() {
    diff <(cd "$1" && find . -type f | sort) <(printf './%s\n' "lib$2/lease.so" "${extension_files[@]/#/share$2/extension/}" \
        bin/leasectl share/man/man1/leasectl.1 share/bash-completion/completions/leasectl | sort)
}

# An older server takes the place of 18 in these calls.
as_18=("MAJORVERSION=$((major < 18 ? 18 : major))")
ok 'make install prefix= compiles nothing again' does_nothing install "${as_18[@]}" prefix="$dir/extras"
ok 'the files are where the manual of PostgreSQL says' has_files "$dir/extras" /postgresql
ok 'make install with a prefix that names PostgreSQL' make install "${as_18[@]}" prefix="$dir/pgsql"
ok 'that prefix gets no further folder of that name' has_files "$dir/pgsql" ''
ok 'make uninstall prefix=' make uninstall "${as_18[@]}" prefix="$dir/pgsql"
ok 'no file is left' none < <(find "$dir/pgsql" -type f)
ok 'a tilde that the shell has left alone is refused' grep 'must be an absolute path' <<<"$(make -n install 'prefix=~/pg' 2>&1)"
if [ "$major" -ge 18 ]; then
    ok 'the server loads the extension from the prefix' loads_from "$dir/extras/lib/postgresql" \
        -c "extension_control_path='$dir/extras/share/postgresql:\$system'" \
        -c "dynamic_library_path='$dir/extras/lib/postgresql:\$libdir'"
else
    ok 'before 18, make says that the prefix is only for leasectl' \
        grep 'prefix applies only to leasectl' <<<"$(make install prefix=/opt DESTDIR="$dir/old" 2>&1)"
    ok 'the extension goes where that server finds it' installed_in "$dir/old" \
        /opt/bin/leasectl /opt/share/man/man1/leasectl.1 /opt/share/bash-completion/completions/leasectl
fi

ok 'make install DESTDIR=' make install DESTDIR="$dir/copy"
ok 'the harness adds a copy of the server' copy_server "$dir/copy"
BINDIR=$dir/copy$BINDIR ok 'the copy loads that build without any setting' loads_from "$dir/copy$("$PG_CONFIG" --pkglibdir)"
BINDIR=$dir/copy$BINDIR ok 'CREATE EXTENSION .. VERSION reaches each earlier version without its install script' creates_each_version
done_testing

#!/usr/bin/env bash
# Checks the parts of a release: META.json, make freeze, and the archive for PGXN, which
# PGXN's client installs.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

ok 'META.json keeps to the rules' perl test/pgxs/meta.pl

# Takes a copy through the life of a version: it opens 9.0, releases it, and opens 9.1.
copy_sources "$dir/freeze"
pushd "$dir/freeze" >/dev/null || exit
open_version() { sed -i "s/^default_version = .*/default_version = '$2'/" lease.control && echo "-- $2" >"sql/lease--$1--$2.sql"; }
accepted() { ! test/consistency/scripts.sh | grep -A 9 '^not ok'; }
refused() { test/consistency/scripts.sh | grep "^not ok.*$1"; }
# refused_after_change FILE CHECK
refused_after_change() {
    local status=0
    cp "$1" "$dir/original" && echo '-- changed' >>"$1"
    refused "$2" || status=1
    cp "$dir/original" "$1"
    return "$status"
}
installs() { make -n install LEASECTL= | grep -E "install.* $1 "; }
[ -e "sql/lease--$version.sql" ] || make -s freeze >/dev/null
open_version "$version" 9.0
echo '## [Unreleased]' >CHANGELOG.md
ok 'an open version needs no checksums' accepted
echo '## [9.0.0] - 2000-01-01' >CHANGELOG.md
ok 'a release without make freeze is refused' refused 'has a checksum'
ok 'make freeze' make freeze
ok 'a frozen release is accepted' accepted
ok 'make install takes the frozen script' installs '[^ ]*sql/lease--9.0.sql'
ok 'a second make freeze is refused' grep 'is frozen' <<<"$(make freeze 2>&1)"
ok 'a change of the sources is refused after the release' refused_after_change sql/runs/start.sql 'give its install script'
ok 'so is a change of the update script' refused_after_change "sql/lease--$version--9.0.sql" 'as they were released'
open_version 9.0 9.1
echo '-- changed' >>sql/runs/start.sql
ok 'the next version may change the sources' accepted
ok 'it builds its own install script' installs '[^ ]*build/lease--9.1.sql'
ok 'it still installs the released one' installs '[^ ]*sql/lease--9.0.sql'
ok 'a change of the released install script is refused' refused_after_change sql/lease--9.0.sql 'as they were released'
popd >/dev/null || exit

# Makes the archive in a repository as it would be committed.
copy_sources "$dir/tree"
tree() { git -C "$dir/tree" -c user.name=test -c user.email=test@localhost "$@"; }
archive=$dir/tree/build/$(sed -n 's/^   "version": "\(.*\)",$/lease-\1.zip/p' META.json)
committed() { tree init -q && tree add --all && tree commit -q -m 'test'; }
has_the_sources() {
    diff <(python3 -m zipfile -l "$archive" | sed -n "s#^$(basename "$archive" .zip)/\([^ ]*[^ /]\) .*#\1#p" | sort) \
        <(tree ls-files | grep -vE '^(\.ci/.*|\.git(attributes|ignore))$' | sort)
}
ok 'a repository' committed
ok 'make dist' make -C "$dir/tree" dist
ok 'the archive has all files, in a directory of its name and version' has_the_sources

# A server in a directory of the user, as far as the installation needs it.
cat >"$dir/pg_config" <<END
#!/bin/sh
case \$1 in
    --bindir | --libdir | --pkglibdir | --sharedir | --mandir) printf '%s' "$dir/dest" ;;
esac
exec '$PG_CONFIG' "\$@"
END
chmod 755 "$dir/pg_config"
mkdir -p "$dir/dest$("$PG_CONFIG" --libdir)"
files=("$("$PG_CONFIG" --bindir)/leasectl" "$("$PG_CONFIG" --mandir)/man1/leasectl.1"
    "$("$PG_CONFIG" --sharedir)/bash-completion/completions/leasectl")
# Does not optimise, because the program never runs.
by_pgxn() { MAKEFLAGS="-j$(nproc) -- CXXFLAGS=-O0" pgxn "$1" --pg_config "$dir/pg_config" "$archive"; }
ok 'pgxn install' by_pgxn install
ok 'it installs all files' installed_in "$dir/dest" "${files[@]}"
ok 'pgxn uninstall' by_pgxn uninstall
ok 'no file is left' bash -c "! find '$dir/dest' -type f | grep ."
done_testing

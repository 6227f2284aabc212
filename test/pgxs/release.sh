#!/usr/bin/env bash
# Checks the parts of a release: META.json, make freeze, and the archive for PGXN, which
# PGXN's client installs.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

ok 'META.json keeps to the rules' perl test/pgxs/meta.pl

# Changes all scripts in a copy, as if the last version were released or not, and prints those that the checksums accept.
accepted_after_freeze() (
    mkdir -p "$dir/freeze/test" && cp -r Makefile META.json lease.control sql "$dir/freeze" && cp -r test/harness "$dir/freeze/test"
    cd "$dir/freeze" && echo "$1" >CHANGELOG.md
    echo '-- changed' | tee -a sql/lease--*.sql >/dev/null
    make -s freeze
    sha256sum --check sql/released.sha256 2>/dev/null | sed -n 's/: OK$//p'
)
version=$(sed -n "s/^default_version = '\(.*\)'/\1/p" lease.control)
ok 'make freeze renews only the unreleased version' \
    diff <(accepted_after_freeze '## [Unreleased]') <(printf '%s\n' sql/lease*--"$version".sql)
ok 'make freeze renews nothing after the release' diff <(accepted_after_freeze "## [$version.0] - 2000-01-01") /dev/null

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

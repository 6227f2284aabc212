#!/usr/bin/env bash
# Checks the parts of a release: META.json, make next-version, make release, and the archive for PGXN, which
# PGXN's client installs.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

ok 'META.json keeps to the rules' perl test/pgxs/meta.pl

# Takes a copy through the life of a version: it releases 9.0 and two patches, and opens 9.1.
copy_sources "$dir/freeze"
pushd "$dir/freeze" >/dev/null || exit
commit() { git add --all && git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m test; }
describe_version() { sed -i 's/^## .Unreleased.$/&\n\nNews./' CHANGELOG.md; }
# declines REASON ARGUMENT...: make fails with this reason, and changes no file.
declines() {
    local output
    git add --all
    ! output=$(make "${@:2}" 2>&1) && grep "$1" <<<"$output" && git ls-files --modified --others --exclude-standard | none
}
accepted() { ! test/consistency/scripts.sh | grep -A 9 '^not ok'; }
refused() { test/consistency/scripts.sh | grep "^not ok.*$1"; }
# refused_after_change FILE CHECK [SED-SCRIPT]
refused_after_change() {
    local status=0
    cp "$1" "$dir/original" && sed -i "${3:-\$a -- changed}" "$1"
    refused "$2" || status=1
    cp "$dir/original" "$1"
    return "$status"
}
heading_names_remedy() {
    refused_after_change CHANGELOG.md 'agree about the version' '2a ## [Unreleased]' 2>&1 | grep "make next-version NEXT=$1"
}
installs() { make -n install LEASECTL= | grep -E "install.* $1 "; }
! grep -qF '## [Unreleased]' CHANGELOG.md || { describe_version && make -s release >/dev/null; }
release=$(sed -n 's/^   "version": "\(.*\)",$/\1/p' META.json)
git init -q && commit
for next in '' 9 9.0.0 9.0.1 9.01 1.0 1.9 "$version" "$release" "$version.99"; do
    ok "make next-version refuses NEXT=$next" declines 'Name a version' next-version "NEXT=$next"
done
ok 'make next-version' make next-version NEXT=9.0
ok 'it lists HEAD as a release that has no tag' grep -x "${release%.0} $(git rev-parse HEAD)" release/commits.txt
ok 'it deletes only the outgoing install script' diff <(git ls-files --deleted) - <<<"sql/lease--$version.sql"
ok 'it regenerates the hosted script' sql/hosted/generate --check
ok 'an open version needs no checksums' accepted
for file in $(git diff --name-only --diff-filter=M -G'9\.0'); do
    ok "another version in $file is refused" refused_after_change "$file" 'agree about the version' 's/9\.0/8.0/'
done
ok 'a version with a suffix is refused' refused_after_change clients/java/pom.xml 'agree about the version' 's/>9\.0\.0/&-SNAPSHOT/'
ok 'an unlisted release is refused' refused_after_change release/commits.txt 'agree about the version' "/^${version}[ .]/d"
ok 'make next-version refuses to skip a release' declines 'not released' next-version NEXT=9.1
ok 'make release refuses an empty changelog' declines 'Describe version' release
describe_version
ok 'a release without make freeze is refused' refused_after_change CHANGELOG.md 'has a checksum' 's/Unreleased/9.0.0/'
commit
ok 'make release' make release
ok 'it dates the changelog' grep -Ex '## \[9.0.0\] - [0-9]{4}(-[0-9]{2}){2}' CHANGELOG.md
ok 'neither command commits or tags' test "$(git rev-list --count HEAD)$(git tag)" = 2
ok 'a second make release is refused' declines 'already released' release
ok 'a frozen release is accepted' accepted
ok 'a handwritten Unreleased heading is refused with the remedy' heading_names_remedy 9.0.1
ok 'make install takes the frozen script' installs '[^ ]*sql/lease--9.0.sql'
ok 'a second make freeze is refused' grep 'is frozen' <<<"$(make freeze 2>&1)"
ok 'a change of the sources is refused after the release' refused_after_change sql/runs/start.sql 'give its install script'
ok 'so is a change of the install script' refused_after_change sql/lease--9.0.sql 'as they were released'
ok 'so is a change of the update script' refused_after_change "sql/lease--$version--9.0.sql" 'as they were released'
ok 'make next-version refuses an uncommitted release' declines 'Commit the release' next-version NEXT=9.1
commit && git tag v9.0.0 && commit
ok 'make next-version after a tag, for a patch' make next-version NEXT=9.0.1
ok 'it lists the tagged commit' grep -x "9.0 $(git rev-parse v9.0.0)" release/commits.txt
keeps_sql() { git status --porcelain sql lease.control | none; }
ok 'an open patch is accepted' accepted
for file in $(git diff --name-only -G'9\.0\.1'); do
    ok "another patch in $file is refused" refused_after_change "$file" 'agree about the version' 's/9\.0\.1/9.0.2/'
done
ok "a patch cannot change the extension's SQL" refused_after_change sql/runs/start.sql 'give its install script'
ok 'make next-version refuses to skip a patch' declines 'not released' next-version NEXT=9.0.2
describe_version
ok 'make release, for a patch' make release
ok 'the patch changes no script or SQL version' keeps_sql
ok 'a released patch is accepted' accepted
ok 'an Unreleased heading does not reopen it' heading_names_remedy 9.0.2
ok 'the README names it' grep -F 'The current release is 9.0.1' README.md
ok 'a second release of the patch is refused' declines 'already released' release
ok 'so is a change of its hosted script' refused_after_change sql/lease-hosted-plain.sql 'agree about the version'
ok 'make next-version refuses an uncommitted patch' declines 'Commit the release' next-version NEXT=9.0.2
commit

ok 'make next-version, for a second patch' make next-version NEXT=9.0.2
ok 'it lists the first patch' grep -x "9.0.1 $(git rev-parse HEAD)" release/commits.txt
ok 'an unlisted patch is refused' refused_after_change release/commits.txt 'agree about the version' '/^9\.0\.1 /d'
describe_version
tle_has_version() { make hosted && grep -F "'lease_hosted', '$1'" build/lease-tle.sql; }
ok 'an unchanged hosted script keeps its version in pg_tle' tle_has_version 9.0
echo '-- changed' >>sql/hosted/try.sql
ok 'make release refuses a hosted script that is out of date' declines 'out of date' release
sql/hosted/generate
ok 'a changed hosted script with the old version is refused' refused 'agree about the version'
ok 'make release names the remedy' declines 'Write 9.0.2 into sql/hosted/version.txt' release
echo 9.0.2 >sql/hosted/version.txt && sql/hosted/generate
ok 'make release accepts the new version' make release
ok 'pg_tle gets it too' tle_has_version 9.0.2
commit

ok 'make next-version after a patch' make next-version NEXT=9.1
ok 'the update starts at the SQL version' test -e sql/lease--9.0--9.1.sql
ok 'the hosted script has two numbers again' tle_has_version 9.1
echo '-- changed' >>sql/runs/start.sql
ok 'the next version may change the sources' accepted
ok 'it builds its own install script' installs '[^ ]*build/lease--9.1.sql'
ok 'the install script that the patches have kept is deleted' diff <(git ls-files --deleted) - <<<sql/lease--9.0.sql
ok 'a change of a released update script is still refused' refused_after_change "sql/lease--$version--9.0.sql" 'as they were released'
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

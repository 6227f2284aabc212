#!/usr/bin/env bash
# The files agree about the version, a released script never changes, and each release has frozen its scripts.
. test/harness/tap.bash
version=$(sed -n "s/^default_version = '\(.*\)'/\1/p" lease.control)
script=lease--$version.sql

scripts_are_as_released() {
    cut -c 67- sql/released.sha256 | xargs test/harness/sha256 | diff sql/released.sha256 - || {
        echo 'A released script must not change, because no update would apply the change to existing databases.'
        echo 'See "Scripts and versions" in CONTRIBUTING.md.'
        return 1
    }
}

is_released() { [ -e "sql/$script" ] || grep -qF "## [$version." CHANGELOG.md; }

released_scripts() {
    if is_released; then
        printf '%s\n' sql/lease--*.sql "sql/$script"
    else
        printf '%s\n' sql/lease--*.sql | grep -vF -e "--$version.sql"
    fi
}

released_scripts_are_frozen() {
    diff <(released_scripts | sort -u) <(cut -c 67- sql/released.sha256 | sort) || {
        echo 'A release needs "make release".'
        return 1
    }
}

sources_match_release() {
    is_released || return 0
    make -s script && diff "sql/$script" "build/$script" && return
    echo "Version $version is released. Run make next-version NEXT=X.Y before you change the extension's SQL, which a patch cannot do."
    return 1
}

ok 'all files agree about the version' perl release/version.pl check
ok 'scripts are as they were released' scripts_are_as_released
ok 'each released script has a checksum' released_scripts_are_frozen
ok 'the sources of a released version give its install script' sources_match_release
done_testing

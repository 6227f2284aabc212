#!/bin/bash
# shellcheck disable=SC2016 # backquotes are what sed and grep look for
# test/README.md: each test that it names exists, and each section; each promise names a test.
. test/pgxs/lib.bash
page=test/README.md

tests_exist() {
    local name missing=0
    while read -r name; do
        compgen -G "test/${name/#isolation\//isolation/specs/}.*" >/dev/null || { printf '%s\n' "$name" && missing=1; }
    done < <(sed -n 's/^| .* | \(`.*`\) |$/\1/p' "$page" | tr -d '`' | tr ' ' '\n')
    return "$missing"
}

sections_exist() {
    local file section missing=0
    while IFS=: read -r file section; do
        grep -qE "^##? ${section# }\$" "$file" || { printf '%s:%s\n' "$file" "$section" && missing=1; }
    done < <(sed -n 's/^## \(.*\.md:.*\)$/\1/p' "$page")
    return "$missing"
}

promises_have_tests() { ! sed -n '/^## /,$p' "$page" | grep -E '^\| ' | grep -vE '\| promise \| tests \||\| --- \|' | grep -vE '\| (`[a-z_/]+/[a-z0-9_]+` ?)+ \|$'; }

enough() { [ "$(grep -cE '^\| .* `[a-z_/]+/[a-z0-9_]+` \|$' "$page")" -ge "$(grep -c '^- \*\*' README.md)" ]; }

ok 'it has at least as many rows as README has promises and limits' enough
ok 'the tests that it names exist' tests_exist
ok 'the sections that it names exist' sections_exist
ok 'each promise names a test' promises_have_tests
done_testing

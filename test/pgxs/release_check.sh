#!/usr/bin/env bash
# `make release-check` repeats only the suites that have failed, or whose sources have changed. The suites are stand-ins.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
copy_tree "$dir/tree" --exclude=./build
cd "$dir/tree" || exit
git init -q .
make=$(type -P make)
mkdir -p "$dir/bin"
cat >"$dir/bin/make" <<END
#!/bin/sh
echo "\${0##*/} \$*\${LANGS:-}" >>"$dir/ran"
[ "\$*" != "\$(cat "$dir/fails")" ]
END
chmod +x "$dir/bin/make"
cp "$dir/bin/make" .ci/run

# check FAILING: prints the suites that have run, and the last line of the output.
check() {
    echo "$1" >"$dir/fails"
    : >"$dir/ran"
    PATH=$dir/bin:$PATH "$make" -s release-check LANGS=go >"$dir/log" 2>"$dir/errors" || echo failed
    sed 's/ $//' "$dir/ran"
    tail -n 1 "$dir/log"
}

first=$(check fuzz)
count=$(grep -c '^passed\|^left' "$dir/log")
count=$((count / 2))
ok 'a failure does not stop the other suites' diff <(sed -n '1p; $p' <<<"$first") - <<<"failed"$'\n'"$((count - 1)) suites have passed, and 1 are left."
ok 'no variable of the caller narrows a suite' grep -x 'make test-pools' <<<"$first"
done_line="$count suites have passed, and 0 are left."
ok 'a second call runs only what is left' diff <(check none) - <<<"make fuzz"$'\n'"$done_line"
ok 'a third runs nothing' diff <(check none) - <<<"$done_line"

echo >>README.md
ok 'a changed page repeats the suites that read it' diff <(check none) - <<END
run
make lint LONG=1
make test SUITES=pgxs
make test-package
make test-readme
$done_line
END
rm clients/go/lease/clock.go
changed=$(check none)
ok 'a change in a library repeats its suites' grep -x 'make test-pools' <<<"$changed"
ok 'but not those of the server' diff <(grep -c test-majors <<<"$changed") - <<<0
touch src/core/new.hpp
ok 'a new file of the server repeats all' diff <(check none | grep -c '^make\|^run') - <<<"$count"
done_testing

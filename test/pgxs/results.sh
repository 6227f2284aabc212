#!/usr/bin/env bash
# The closing lines of a run tell the truth: about skips, about a test that bails out, and about a new regression test.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
copy_tree "$dir/tree" --exclude=./build
cd "$dir/tree" || exit
unset CI REGRESS ISOLATION TAP SUITES

perl_test() { echo "use Test::More; $2; done_testing();" >"$1.pl"; }
perl_test some 'pass; SKIP: { skip "hammer is not installed", 2 }'
perl_test whole 'plan skip_all => "it needs LONG=1"'
perl_test nested 'subtest inner => sub { pass; SKIP: { skip "it needs LONG=1", 1 } }'
perl_test bails 'pass; BAIL_OUT("the job does not start")'
perl_test forks 'pass; fork or BAIL_OUT("the child fails"); wait'
perl_test plain 'pass'

# steps FILES...: runs each list of tests as a step, and prints the closing lines and the exit status.
steps() {
    TMPDIR=$dir JOBS=1 bash -euo pipefail -c '. test/harness/steps.bash
        for tests; do SUITES=tap TAP=$tests step test/harness/suites; done; finish' bash "$@" >"$dir/log"
    local status=$?
    echo "$(closing_lines "$dir/log"): $status"
}

ok 'a run without skips ends with two counts' diff <(steps plain.pl) - <<<'1 passed, 0 failed: 0'
ok 'skips are listed once, and do not count as passed' diff <(steps 'some.pl whole.pl' nested.pl) - <<'END'
skipped 2 in some.pl: hammer is not installed
skipped 1 in whole.pl: it needs LONG=1
skipped 1 in nested.pl: it needs LONG=1
2 passed, 0 failed, 4 skipped: 0
END
ok 'in CI, only the listed reasons may skip' diff <(CI=true steps 'some.pl whole.pl') - <<'END'
failed in some.pl: hammer is not installed, and test/harness/allowed-skips does not let CI skip that
skipped 1 in whole.pl: it needs LONG=1
1 passed, 1 failed, 1 skipped: 1
END
ok 'a run that skips everything fails' grep -x '0 passed, 1 failed, 1 skipped: 1' <<<"$(steps whole.pl)"
ok 'BAIL_OUT fails only its own file, and says why' grep -qz 'the job does not start.*2 passed, 1 failed: 1' <<<"$(steps 'bails.pl plain.pl')"
ok 'it does so from a child process too' grep -x '1 passed, 1 failed: 1' <<<"$(steps forks.pl)"

echo 'SELECT 6 * 7;' >test/sql/new.sql
ok 'a new test names its expected file' grep ': expected/new.out is missing.*make accept REGRESS=new' <<<"$(make test REGRESS=new 2>&1)"
ok 'make accept counts no failure' diff <(make accept REGRESS=new 2>&1 | grep '^[0-9]* passed') - <<<'1 passed, 0 failed'
ok 'it writes that file' grep -w 42 expected/new.out
done_testing

#!/usr/bin/env bash
# Runs make installcheck on a running server, as users of PGXS do: in the tree, then once more from a
# directory elsewhere. Runs make prove_installcheck, too.
. test/pgxs/lib.bash
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

if [ "${1:-}" != running ]; then
    # The encoding of a cluster that was made without a locale, as in a container.
    SERVER_ENCODING=SQL_ASCII exec test/harness/with-server "$0" running
fi
# The suites regress and isolation run all tests. These depend on the encoding, on includes and on roles.
some=(REGRESS='names rights errors' ISOLATION=loser)
tree=$dir/tree # where the suite regress does not write
copy_tree "$tree"
cd "$tree" || exit
ok 'make installcheck' make installcheck "${some[@]}"
# Of the sandbox, it gets only the settings that lead to the build.
ok 'make prove_installcheck' env -i PATH=/usr/bin:/bin "TEMP_CONFIG=$TEMP_CONFIG" \
    make "PG_CONFIG=$PG_CONFIG" prove_installcheck PROVE_TESTS=test/server/basic/075_citus_catalogs.pl
cd "$dir" || exit
ok 'make -f elsewhere installcheck, on the same server' make -f "$tree/Makefile" installcheck "${some[@]}"
done_testing

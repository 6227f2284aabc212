#!/usr/bin/env bash
# Each generated file is current, and no released script has changed.
. test/harness/tap.bash

scripts_are_as_released() {
    cut -c 67- sql/released.sha256 | xargs test/harness/sha256 | diff sql/released.sha256 - || {
        echo 'A script that was released must not change: servers have it, and no update would'
        echo 'bring them the change. Write a script from that version to the next instead.'
        echo '(For the unreleased version: make freeze. See "Scripts and versions" in CONTRIBUTING.md.)'
        return 1
    }
}
every_script_is_guarded() { diff <(printf '%s\n' sql/lease--*.sql) <(cut -c 67- sql/released.sha256); }

ok 'scripts are as they were released' scripts_are_as_released
ok 'each script is guarded' every_script_is_guarded
ok 'the scripts of the extension have the current text of the runs' sql/runs/embed --check
ok 'the hosted script is made from its parts' sql/hosted/generate --check
ok 'the header of the C++ library is made from its parts' clients/cpp/generate --check
ok 'pictures are made from what is there' doc/pictures --check
done_testing

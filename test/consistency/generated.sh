#!/usr/bin/env bash
# Each generated file is current.
. test/harness/tap.bash

ok 'the hosted script is made from its parts' sql/hosted/generate --check
ok 'each library has the current statements' clients/generate-statements.pl --check
ok 'the header of the C++ library is made from its parts' clients/cpp/generate --check
ok 'pictures are made from what is there' doc/pictures --check
ok 'doc/leasectl.md is made from the manual page' doc/man-to-markdown --check
done_testing

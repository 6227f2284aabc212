#!/usr/bin/env bash
# Installs the library for Node.js in each way that its page shows, and runs the first example.
# Run it from the top folder, under test/harness/beside-server.
# Invariant: the application is outside of the checkout.
set -euo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash
require_temporary_server

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export npm_config_audit=false npm_config_fund=false npm_config_prefer_offline=true

mkdir "$tmp/lease"
tar --exclude=node_modules -cf - clients/node | tar -C "$tmp/lease" -xf -
git -C "$tmp/lease" init --quiet
git -C "$tmp/lease" add .
git -C "$tmp/lease" -c user.name=test -c user.email=test@lease.invalid commit --quiet --message 'Add the library'

from_package() { npm pack ../lease/clients/node && npm install ./pg-lease-*.tgz pg; }
from_clone() { npm install --install-links ../lease/clients/node pg; }
from_git() { npx --yes pnpm@12.31.0 add "git+file://$tmp/lease#path:clients/node" pg; }
runs_example() { [ "$(node job.mjs)" = $'page 1\npage 2\npage 3' ]; }

for install in from_package from_clone from_git; do
    mkdir "$tmp/$install"
    cd "$tmp/$install"
    echo '{}' >package.json
    cp ../lease/clients/node/examples/job.mjs .
    ok "Node.js: the library installs ${install/_/ }" "$install"
    ok "Node.js: ${install/_/ }, the first example runs" runs_example
    ok "Node.js: ${install/_/ }, require() finds the testing aids" node -e 'require("pg-lease/testing")'
done
totals

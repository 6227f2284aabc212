#!/usr/bin/env bash
# Installs the Python library as its page says, and runs the first example. Needs test/harness/beside-server.
# Invariant: what is installed is outside of the checkout, and so is the program that uses it.
set -euo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash
require_temporary_server
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/clone/clients"
cp -r clients/python "$work/clone/clients/"
cp LICENSE "$work/clone/"
cp clients/python/examples/report.py "$work/"
cd "$work/clone"
git init -q
git add .
git -c user.name=test -c user.email=test@localhost commit -qm test
python3 -m venv "$work/venv"
PATH=$work/venv/bin:$PATH

runs_example() {
    local pages
    python -c 'from pg_lease import Leases, testing; testing.free_all(Leases())' || return
    exec {pages}< <(exec python -u "$work/report.py")
    local schedule=$! printed
    printed=$(timeout 60 head -n 3 <&"$pages")
    kill "$schedule" && wait "$schedule" && [ "$printed" = "$(printf 'page %s\n' 1 2 3)" ]
}
is_complete() {
    [ "$(pip show --files pg-lease | grep -cE '/(LICENSE|py.typed)$')" = 2 ] &&
        python -m pydoc pg_lease | grep once_per
}

# installs FROM ARGUMENT...
installs() {
    ok "Python: installed from $1" pip install "${@:2}"
    ok 'Python: the first example runs' runs_example
    ok 'Python: licence, types and API documentation are there' is_complete
    ok 'Python: uninstalled' pip uninstall --yes pg-lease
}

installs 'a git URL' "pg-lease[psycopg] @ git+file://localhost$PWD#subdirectory=clients/python"
installs 'a clone' './clients/python[psycopg]'
ok 'Python: a wheel is built' pip wheel --no-deps --wheel-dir "$work/wheels" ./clients/python
installs 'the wheel' --no-index --find-links "$work/wheels" pg-lease
totals

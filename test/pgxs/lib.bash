# Shared functions of the tests in this folder. They run in a copy of the repository (test/harness/sandbox).
set -uo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash

# copy_tree DIRECTORY [EXCLUDE]...: copies the sources and the build, without the files of tests.
copy_tree() {
    local to=$1
    shift
    mkdir -p "$to" && tar --exclude=./.git --exclude=./results --exclude=./output_iso --exclude='./regression.*' --exclude=__pycache__ \
        "$@" -cf - . | tar -C "$to" -xf -
}

copy_sources() {
    copy_tree "$1" --exclude='*.o' --exclude='*.so' --exclude='*.gc??' --exclude='./src/*.d' --exclude=./build --exclude=./.flags
}

make() { command make -j "$(nproc)" "PG_CONFIG=$PG_CONFIG" "$@"; }

# Succeeds if make does not compile or link anything.
does_nothing() {
    local log
    log=$(make "$@" 2>&1) && ! grep -e ' -o ' <<<"$log"
}

version=$(sed -n "s/^default_version = '\(.*\)'/\1/p" lease.control)
# The files in the server's folder of extensions. The install script is in sql/ only after its release.
mapfile -t extension_files < <(cd sql && printf '%s\n' lease.control lease--*.sql "lease--$version.sql" | sort -u)

# As in the Makefile.
completions=$("$PG_CONFIG" --sharedir)/bash-completion/completions
[[ $("$PG_CONFIG" --bindir) != /usr/* ]] || completions=/usr/share/bash-completion/completions

# Checks that the directory contains exactly the files of an installation: the extension, and those of
# leasectl or the given ones.
installed_in() {
    local dir=$1 share lib
    shift
    share=$("$PG_CONFIG" --sharedir)
    lib=$("$PG_CONFIG" --pkglibdir)
    [ $# -gt 0 ] || set -- "$("$PG_CONFIG" --bindir)/leasectl" \
        "$("$PG_CONFIG" --mandir)/man1/leasectl.1" "$completions/leasectl"
    diff <(cd "$dir" && find . -type f | sort) <(
        printf '.%s\n' "$lib/lease.so" "${extension_files[@]/#/$share/extension/}" "$@" | grep -v '^\.none$' | sort
    )
}

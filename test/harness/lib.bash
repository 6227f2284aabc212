# What the scripts beside this file share. Sourced, never run.
# shellcheck source=test/harness/new-bash.bash
. "$(dirname "${BASH_SOURCE[0]}")/new-bash.bash"

die() {
    printf '%s\n' "$@" >&2
    exit 1
}

# Sets PG_CONFIG (absolute) and BINDIR. The server's programs are always called by
# that path: whatever else is called "postgres" in PATH is not ours to run.
find_server() {
    PG_CONFIG=$(command -v "${PG_CONFIG:-pg_config}") || die "no pg_config: say PG_CONFIG=path"
    BINDIR=$("$PG_CONFIG" --bindir)
    export PG_CONFIG BINDIR
}

# Runs a command; a signal to us goes on to it and, when it has ended, ends us, too:
# what our EXIT trap then cleans up is no longer in use.
guarded() {
    local rc=0 signalled=
    "$@" <&0 &
    local child=$!
    # shellcheck disable=SC2064 # this child, whatever $child is by then
    trap "signalled=1; kill -TERM $child 2>/dev/null || true" HUP INT TERM
    wait "$child" || rc=$?
    while kill -0 "$child" 2>/dev/null; do # a signal ended the wait, not the child
        wait "$child" || rc=$?
    done
    trap - HUP INT TERM
    [ -z "$signalled" ] || exit 143
    return "$rc"
}

# The last lines of a file, marked as what they are.
show() {
    local lines=$1 file=$2
    [ -s "$file" ] || return 0
    printf -- '--- %s (last %s lines)\n' "$file" "$lines"
    tail -n "$lines" "$file"
    printf -- '---\n'
}

# add_counts LOG STATUS: adds the last line "N passed, M failed" of LOG to $passed and $failed. A
# command that failed without such a line counts as one failure.
add_counts() {
    local counts
    counts=$(sed -n 's/^\([0-9]*\) passed, \([0-9]*\) failed$/\1 \2/p' "$1" | tail -n 1)
    counts=${counts:-0 0}
    passed=$((passed + ${counts% *}))
    failed=$((failed + ${counts#* }))
    [ "$2" -eq 0 ] || [ "${counts#* }" != 0 ] || failed=$((failed + 1))
}

# clean_copy REPOSITORY DIRECTORY: the sources, also those that are not committed, and nothing that was built.
clean_copy() {
    mkdir -p "$2"
    tar -C "$1" --exclude=./.git --exclude=./build --exclude=node_modules --exclude='*.o' --exclude='*.so' --exclude='*.dylib' \
        --exclude='*.gc??' --exclude='./src/*.d' -cf - . | tar -C "$2" -xf -
}

# add_released_sources REPOSITORY TREE: puts the sources of each released version into build/VERSION, for the
# tests of updates. Without the history, it copies those in the build/ of the repository, if there are any.
add_released_sources() {
    local release
    for release in 1.0:52c47f6 1.1:470f2f5 1.2:17d09bf 1.3:b02ba58 1.4:c546a30 1.5:9626cc5c; do
        mkdir -p "$2/build/${release%:*}"
        git -c safe.directory="$1" -C "$1" archive "${release#*:}" 2>/dev/null |
            tar -C "$2/build/${release%:*}" -xf - 2>/dev/null ||
            cp -r "$1/build/${release%:*}" "$2/build/" 2>/dev/null || true
    done
}

# wanted SUITE...: succeeds if SUITES names one of these.
wanted() {
    local suite
    for suite; do
        [[ " ${SUITES:-} " != *" $suite "* ]] || return 0
    done
    return 1
}

# Prints the languages that LANGS selects. A variant of the conformance suite, such as go_pq, selects its language.
languages() {
    local names=${LANGS:-all} name
    for name in ${names/#all/cpp go java node python}; do
        echo "${name%%_*}"
    done | sort -u
}

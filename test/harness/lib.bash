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

# Exits if PG_CONFIG belongs to a server that is too old. src/server.hpp says so too, but that would scroll away in the
# log of a parallel build.
refuse_old_server() {
    local version
    version=$("$PG_CONFIG" --version 2>/dev/null) || return 0
    [[ ! $version =~ ^PostgreSQL\ ([0-9]+) ]] || [ "${BASH_REMATCH[1]}" -ge 15 ] ||
        die "lease needs PostgreSQL 15 or later, but $PG_CONFIG belongs to $version." 'Select a newer server with PG_CONFIG=/path/to/pg_config.'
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

# Unsets the variables that could lead a driver or tool to one of the caller's servers. Setting PGHOST is not enough,
# because PGHOSTADDR, PGSERVICE and FLYWAY_URL override it. PG_CONFIG and other names with PG_ select the build, and stay.
ignore_callers_servers() {
    local name
    for name in $(compgen -e); do
        case $name in
            PG[!_]* | DATABASE_URL | REDIS* | ETCD* | FLYWAY_* | SPRING_* | CELERY_* | DJANGO_* | LEASE_SOCKET_DIR) unset "$name" ;;
        esac
    done
}

# clean_copy REPOSITORY DIRECTORY: the sources, also those that are not committed, and nothing that was built.
clean_copy() {
    mkdir -p "$2"
    tar -C "$1" --exclude=./.git --exclude=./build --exclude=node_modules --exclude='*.o' --exclude='*.so' --exclude='*.dylib' \
        --exclude='*.gc??' --exclude='./src/*.d' -cf - . | tar -C "$2" -xf -
}

# releases REPOSITORY: prints the version and commit of each earlier release, oldest first.
releases() { grep -v '^#' "$1/release/commits.txt"; }

# add_released_sources REPOSITORY TREE: puts the sources of each release into TREE/build/VERSION. They come from the git
# history, or else from the build/ of a repository that is itself such a tree. A release that is in neither gets no folder.
add_released_sources() {
    local version commit git=(git -c safe.directory="$1" -C "$1")
    mkdir -p "$2/build"
    while read -r version commit; do
        if [ -e "$1/.git" ] && "${git[@]}" rev-parse --quiet --verify "$commit^{commit}" >/dev/null; then
            "${git[@]}" archive --prefix="$version/" "$commit" | tar -C "$2/build" -xf -
        elif [ -d "$1/build/$version" ] && [ ! -d "$2/build/$version" ]; then
            cp -r "$1/build/$version" "$2/build/"
        fi
    done < <(releases "$1")
}

# add_released_scripts TREE FOLDER: copies the install scripts of the releases in TREE/build into a server's folder of
# extensions. Without them, CREATE EXTENSION .. VERSION would install 1.0 and update it.
add_released_scripts() {
    local version script
    while read -r version _; do
        script=$1/build/$version/sql/lease--$version.sql
        [ ! -e "$script" ] || [ -e "$2/${script##*/}" ] || cp "$script" "$2/"
    done < <(releases "$1")
}

# require_release VERSION: puts the sources of that release into build/VERSION of the current directory, or exits.
require_release() {
    local versions
    versions=$(releases . | cut -d ' ' -f 1 | xargs)
    [[ " $versions " == *" $1 "* ]] || die "$1 is not an earlier release. These are: $versions"
    [ -d "build/$1/sql" ] || add_released_sources "$PWD" "$PWD"
    [ -d "build/$1/sql" ] || die "The commit of release $1 is missing. Use a clone with the whole git history."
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

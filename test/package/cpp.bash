#!/usr/bin/env bash
# Installs the library for C++ in each way of its page, and runs the first example. Needs test/harness/beside-server.
# Invariant: what is installed is outside of the checkout, and so is the program that uses it.
set -euo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash
require_temporary_server
top=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

configure() { cmake -S "$top/clients/cpp" -B "$work/build" "$@"; }
install_library() { configure && cmake --install "$work/build" --prefix "$work/usr"; }

# points_to PREFIX FOLDER: pg_lease.pc under that prefix names the folder, which has the header.
points_to() {
    [ "$(PKG_CONFIG_PATH=${DESTDIR:-}$1/share/pkgconfig pkg-config --variable=includedir pg_lease)" = "$2" ] &&
        [ -f "${DESTDIR:-}$2/pg_lease.hpp" ]
}

with_relative_prefix() (cd "$work" && cmake --install build --prefix relative && points_to "$work/relative" "$work/relative/include")

# These are the commands that fill the Debian package.
for_debian() (
    export DESTDIR=$work/debian
    configure -DCMAKE_INSTALL_PREFIX=/usr && cmake --install "$work/build" && points_to /usr /usr/include
)

with_absolute_folders() {
    configure -DCMAKE_INSTALL_INCLUDEDIR="$work/headers" -DCMAKE_INSTALL_DATADIR="$work/data/share" &&
        cmake --install "$work/build" --prefix "$work/unused" && points_to "$work/data" "$work/headers"
}

# reports COMMAND...: builds the example by that command in a new folder, and runs it.
reports() (
    cd "$(mktemp -d -p "$work")" && cp "$top/clients/cpp/examples/report.cpp" . && "$@" &&
        [ "$(./report)" = $'page 1\npage 2\npage 3' ]
)

by_pkg_config() { PKG_CONFIG_PATH=$work/usr/share/pkgconfig sh "$top/clients/cpp/examples/build-installed.sh"; }
by_copy() { cp "$top/clients/cpp/pg_lease.hpp" . && sh "$top/clients/cpp/examples/build-copied.sh"; }

# by_cmake LINE...: with these lines at the end of the project
by_cmake() {
    printf '%s\n' 'cmake_minimum_required(VERSION 4.4)' 'project(report CXX)' 'add_executable(report report.cpp)' "$@" >CMakeLists.txt
    cmake -B build -DCMAKE_PREFIX_PATH="$work/usr" && cmake --build build && mv build/report .
}

by_git() {
    git init -q -b main lease && tar -C "$top" -c clients/cpp | tar -C lease -x && git -C lease add . &&
        git -C lease -c user.name=test -c user.email=test@lease.invalid commit -qm 'Add the library' &&
        by_cmake "$(sed "s#URL#file://$PWD/lease#" "$top/clients/cpp/examples/fetch.cmake")"
}

ok 'C++: CMake installs the library' install_library
ok 'C++: the first example runs when built with pkg-config' reports by_pkg_config
ok 'C++: it runs when built with find_package' reports by_cmake 'find_package(pg_lease REQUIRED)' 'target_link_libraries(report pg_lease::pg_lease)'
ok 'C++: pg_lease.pc follows a relative prefix' with_relative_prefix
ok "C++: it names /usr/include in Debian's package" for_debian
ok 'C++: it names an absolute folder as it is' with_absolute_folders
rm -rf "${work:?}/usr"
ok 'C++: it runs when built from a git URL' reports by_git
ok 'C++: it runs when built with a copy of the one header' reports by_copy
totals

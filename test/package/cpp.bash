#!/usr/bin/env bash
# Installs the library for C++ in each way of its page, and runs the first example. Needs test/harness/beside-server.
# Invariant: what is installed is outside of the checkout, and so is the program that uses it.
set -euo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash
top=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# These are the commands that fill the Debian package.
install_library() { cmake -S clients/cpp -B "$work/build" -DCMAKE_INSTALL_PREFIX="$work/usr" && cmake --install "$work/build"; }

# reports COMMAND...: builds the example by that command in a new folder, and runs it.
reports() (
    cd "$(mktemp -d -p "$work")" && cp "$top/clients/cpp/examples/report.cpp" . && "$@" &&
        [ "$(./report)" = $'page 1\npage 2\npage 3' ]
)

by_pkg_config() { PKG_CONFIG_PATH=$work/usr/share/pkgconfig sh "$top/clients/cpp/examples/build-installed.sh"; }
by_copy() { cp "$top/clients/cpp/pg_lease.hpp" . && sh "$top/clients/cpp/examples/build-copied.sh"; }

# by_cmake LINE...: with these lines at the end of the project
by_cmake() {
    printf '%s\n' 'cmake_minimum_required(VERSION 3.14)' 'project(report CXX)' 'add_executable(report report.cpp)' "$@" >CMakeLists.txt
    cmake -B build -DCMAKE_PREFIX_PATH="$work/usr" && cmake --build build && mv build/report .
}

by_git() {
    git init -q -b main lease && tar -C "$top" -c clients/cpp lease.control | tar -C lease -x && git -C lease add . &&
        git -C lease -c user.name=test -c user.email=test@lease.invalid commit -qm 'Add the library' &&
        by_cmake "$(sed "s#URL#file://$PWD/lease#" "$top/clients/cpp/examples/fetch.cmake")"
}

ok 'C++: CMake installs the library' install_library
ok 'C++: the first example runs when built with pkg-config' reports by_pkg_config
ok 'C++: it runs when built with find_package' reports by_cmake 'find_package(pg_lease REQUIRED)' 'target_link_libraries(report pg_lease::pg_lease)'
rm -rf "${work:?}/usr"
ok 'C++: it runs when built from a git URL' reports by_git
ok 'C++: it runs when built with a copy of the one header' reports by_copy
totals

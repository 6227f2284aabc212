#!/usr/bin/env bash
# Installs the library for Java as its page says, and runs the first example: test/harness/beside-server test/package/java.bash
# Invariant: the library that is used is outside of the checkout, and the user's Maven repository stays as it is.
set -euo pipefail
# shellcheck source=test/harness/tap.bash
. test/harness/tap.bash
require_temporary_server

top=$PWD
repository=$top/build/tools/java/repository
export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$repository"
dir=$(mktemp -d)
trap 'rm -rf "$dir" "$repository/pg-lease"' EXIT
git clone -q "file://$top" "$dir/lease"
cd "$dir/lease"

# prints_pages OPTION... PROGRAM
prints_pages() {
    java -XX:TieredStopAtLevel=1 "$@" "jdbc:postgresql://$PGHOST:$PGPORT/jobs" | diff - <(printf 'page %s\n' 1 2 3)
}
# runs_example CLASS_PATH
runs_example() { prints_pages -cp "$1" clients/java/examples/Report.java; }
# class_path PROJECT
class_path() { mvn -B -f "$1" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath -Dmdep.outputFile="$dir/path"; }
resolves_dependency() {
    class_path clients/java/examples && runs_example "$(<"$dir/path")" && ! grep -i 'shedlock\|spring' "$dir/path"
}
# The real compiler builds both Kotlin examples. Its dependencies include the library for coroutines.
runs_in_kotlin() {
    mkdir "$dir/kotlin"
    sed 's|<groupId>pg-lease<|<groupId>org.jetbrains.kotlin<|; s|>pg-lease<|>kotlin-compiler-embeddable<|; s|>'"$version"'<|>2.5.0<|' \
        clients/java/examples/pom.xml >"$dir/kotlin/pom.xml"
    class_path "$dir/kotlin" &&
        java -XX:TieredStopAtLevel=1 -cp "$(<"$dir/path")" org.jetbrains.kotlin.cli.jvm.K2JVMCompiler -no-stdlib \
            -cp "$jar:$(<"$dir/path")" -d "$dir/kotlin" clients/java/examples/{Report,Orders}.kt &&
        prints_pages -cp "$dir/kotlin:$jar:$(<"$dir/path")" ReportKt
}
coroutines_take_turns() { prints_pages -cp "$dir/kotlin:$jar:$(<"$dir/path")" OrdersKt; }
# as_module DIRECTIVE: runs the first example in a module, and keeps its messages
as_module() {
    mkdir -p "$dir/module"
    echo "module report { requires pg_lease; requires java.sql; $1 }" >"$dir/module/module-info.java"
    sed '1i package report;
        s/^    if (!ran)/leases.close();&/' clients/java/examples/Report.java >"$dir/module/Report.java"
    javac -p "$jar" -d "$dir/module" "$dir/module"/*.java &&
        prints_pages -p "$dir/module:$jar:/usr/share/java/postgresql.jar" -m report/report.Report 2>"$dir/messages"
}
module_has_keepalive() { as_module 'requires jdk.net;' && ! grep . "$dir/messages"; }
module_gets_advice() { as_module '' && grep 'requires jdk.net' "$dir/messages"; }
# has JAR FILE
has() { jar --list --file "$1" | grep -x "$2"; }
# providers JAR: prints their instructions, without the numbers of constants
providers() {
    jar --list --file "$1" | sed -n 's/\(.*LockProvider.*\)\.class$/\1/p' | sort | xargs javap -c -p -cp "$1" | sed 's/#[0-9]*[, ] *//'
}
same_providers() { providers "$1" >"$dir/code" && grep -q shedlock "$dir/code" && providers "$2" | diff - "$dir/code"; }

version=$(sed -n 's/^   "version": "\(.*\)",$/\1/p' META.json)
installed=$repository/pg-lease/pg-lease/$version/pg-lease-$version
jar=clients/java/build/pg-lease.jar
ok 'Java: Maven installs the library from a clone' mvn -B -f clients/java install -Dmaven.test.skip
ok 'Java: the jar has this version and the licence' has "$installed.jar" META-INF/LICENSE
ok 'Java: the API documentation is installed' has "$installed-javadoc.jar" '.*pg_lease/Leases.html'
ok 'Java: the dependency runs the first example, and brings no framework' resolves_dependency
ok 'Java: make builds the jar without a download' make -C clients/java
ok "Java: that jar runs the first example with Debian's driver" runs_example "$jar:/usr/share/java/postgresql.jar"
ok 'Java: the providers in that jar have the code that the real ShedLock gives' same_providers "$jar" "$installed.jar"
ok 'Java: the first example runs in Kotlin' runs_in_kotlin
ok 'Java: coroutines that share a thread exclude each other' coroutines_take_turns
ok 'Java: in a module that requires jdk.net, it runs without a message' module_has_keepalive
ok 'Java: without that, a message names the cure' module_gets_advice
totals

# What each target of make needs, for `deps`. The functions print the Debian packages that are missing.
# They ask for files, not for packages, so that a program from elsewhere serves as well.
# shellcheck disable=SC2154 # `deps` sets $here and $major

# programs PROGRAM[:PACKAGE]...
programs() {
    local program
    for program; do
        has "${program%:*}" || echo "${program#*:}"
    done
}

missing_libpq() { [ -e "$("$PG_CONFIG" --includedir 2>/dev/null)/libpq-fe.h" ] || echo libpq-dev; }

missing_server() {
    local bindir pgxs headers
    bindir=$("$PG_CONFIG" --bindir 2>/dev/null) || bindir=/usr/lib/postgresql/${major:-none}/bin
    # Of libpq-dev alone, pg_config knows the client's directories only.
    [ -z "$major" ] || [ -x "$bindir/postgres" ] || bindir=/usr/lib/postgresql/$major/bin
    pgxs=$("$PG_CONFIG" --pgxs 2>/dev/null) || pgxs=
    headers=$("$PG_CONFIG" --includedir-server 2>/dev/null) || headers=
    has c++ || echo g++
    has perl || echo perl
    ! has apt-get || missing_libpq # elsewhere, the build goes on without leasectl
    # Debian's client package has pg_config and the makefiles, too.
    [ -e "$pgxs" ] && [ -e "$headers/postgres.h" ] || echo "postgresql-server-dev-${major:-default}"
    if ! [ -x "$bindir/initdb" ] || ! [ -x "$bindir/postgres" ] || ! [ -x "$bindir/psql" ]; then
        echo "postgresql-${major:-default}"
    fi
}

missing_for_suites() {
    ! wanted consistency smoke || perl -MFindBin -MTAP::Harness -MTest::More -e 1 2>/dev/null || echo perl
    if wanted unit chaos tap server; then
        # The preprocessor knows where headers are, if there is a compiler yet.
        echo '#include <boost/test/unit_test.hpp>' | c++ -E -x c++ - >/dev/null 2>&1 ||
            [ -e /usr/include/boost/test/unit_test.hpp ] || echo libboost-test-dev
    fi
    if wanted tap server leasectl examples drivers hosted conformance pools patroni citus pgxs; then
        perl -MIPC::Run -e 1 2>/dev/null || echo libipc-run-perl
        programs git ps:procps ip:iproute2 nft:nftables
    fi
    ! wanted tap leasectl pgxs || programs scdoc
    ! wanted pgxs || programs pgxn:pgxnclient
    ! wanted patroni || programs patroni etcd:etcd-server
}

missing_for_peers() {
    programs redis-server redis-cli:redis-tools etcd:etcd-server \
        protoc:protobuf-compiler grpc_cpp_plugin:protobuf-compiler-grpc pkg-config:pkgconf
    [ -e "${GOCODE:-/usr/share/gocode/src}/go.etcd.io/etcd/etcdserver/etcdserverpb/rpc.proto" ] || echo golang-etcd-server-dev
    local library
    for library in protobuf grpc++ hiredis; do
        pkg-config --exists "$library" 2>/dev/null || echo "lib$library-dev"
    done
}

# missing TARGET: what it cannot do without
missing() {
    case $1 in
        fuzz)
            programs clang++-22:clang-22
            compgen -G '/usr/lib/llvm-22/lib/clang/*/lib/*/libclang_rt.fuzzer*.a' >/dev/null || echo libclang-rt-22-dev
            ;;
        test-majors | test-package | test-upgrade | test-readme) programs debootstrap git ;;
        pictures) programs dot:graphviz ;;
        *) missing_server ;;
    esac
    case $1 in
        test) missing_for_suites ;;
        test-package) programs buildah ;;
        test-faults) programs patch && SUITES='server chaos' missing_for_suites ;;
        lint) programs patch clang-format clang-tidy-22 cppcheck shellcheck perlcritic:libperl-critic-perl objdump:binutils rubocop phpcs:php-codesniffer ;;
        test-memory) programs valgrind bzip2 bison flex && SUITES=server missing_for_suites ;;
        coverage) programs gcovr ;;
        bench | bench-instructions) programs valgrind pgrep:procps ;;
        bench-clients) programs redis-server pgbouncer ;;
        bench-peers) missing_for_peers ;;
    esac
}

# missing_languages VERB
missing_languages() {
    local language
    for language in $(languages); do
        [ -x "$here/../clients/$language" ] || die "There is no language \"$language\"."
        (cd "$here/../.." && "test/clients/$language" missing "$1")
    done
}

missing_drivers() {
    programs prometheus promtool:prometheus prometheus-postgres-exporter javac:default-jdk-headless npm
    ruby -ractive_record -rpg -e '' 2>/dev/null || printf '%s\n' ruby-activerecord ruby-pg
    php -r 'new ReflectionExtension("pdo_pgsql");' >/dev/null 2>&1 || printf '%s\n' php-cli php-pgsql
    [ -e /usr/share/java/postgresql.jar ] || echo libpostgresql-jdbc-java
    [ -e /usr/include/pqxx/pqxx ] || echo libpqxx-dev
    LANGS='go python' missing_languages probe
}

missing_repack() { [ -x "$("$PG_CONFIG" --bindir)/pg_repack" ] || echo "postgresql-$major-repack"; }

missing_for_systems() {
    local system
    for system in $SYSTEMS; do
        case $system in
            i386) programs i686-linux-gnu-g++:g++-i686-linux-gnu ;;
            arm64) programs aarch64-linux-gnu-g++:g++-aarch64-linux-gnu qemu-aarch64:qemu-user ;;
            clang)
                programs clang++-22:clang-22
                [ -d /usr/lib/llvm-19/include/c++ ] || echo libc++-19-dev
                ;;
            gcc12) programs g++-12 ;;
            macos) python3 -m pip --version >/dev/null 2>&1 || echo python3-pip ;;
        esac
    done
}

# missing_optional TARGET: what only some of its tests need
missing_optional() {
    case $1 in
        demo | test) missing_libpq ;;
        lint) missing_languages lint ;;
        bench-clients) missing_languages bench ;;
        test-faults) missing_repack ;;
        test-systems) missing_for_systems ;;
    esac
    [ "$1" = test ] || return 0
    ! wanted tap server chaos || missing_repack
    ! wanted tap examples || [ -e "$("$PG_CONFIG" --pkglibdir)/pg_cron.so" ] || echo "postgresql-$major-cron"
    ! wanted tap examples || programs busybox dash supervisord:supervisor
    ! wanted tap server leasectl hosted drivers conformance pools || programs pgbouncer
    ! wanted tap leasectl || programs nroff:groff-base pgpool:pgpool2
    ! wanted drivers || missing_drivers
    ! wanted conformance || missing_languages probe
    ! wanted pools || missing_languages pools
    ! wanted libraries || missing_languages test
    ! wanted packages || missing_languages package
    ! wanted migrations || "$here/../hosted/migrations/run" missing
    ! wanted hosted || [ -e "$("$PG_CONFIG" --pkglibdir)/pglogical.so" ] || echo "postgresql-$major-pglogical"
    # One major is enough for the linter of PL/pgSQL, so allowed-skips excuses the others.
    if wanted hosted && [ "$major" = 15 ]; then
        [ -e "$("$PG_CONFIG" --pkglibdir)/plpgsql_check.so" ] || echo "postgresql-$major-plpgsql-check"
    fi
}

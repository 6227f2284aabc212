# lease: a PostgreSQL extension, built by PGXS.
#
#   make                      builds the module
#   make install              installs it; DESTDIR=dir and PG_CONFIG=path as usual
#       bindir=dir mandir=dir completionsdir=dir      where leasectl and its manual page go
#   make leasectl             builds leasectl alone; make install-leasectl installs it (src/leasectl/leasectl.mk)
#   make hosted               the script for hosted servers as one file, and for pg_tle: build/lease-{hosted,tle}.sql
#   make installcheck         tests what is installed, on the server that runs
#   make demo                 shows the main job on a throw-away server
#   make test                 all suites on throw-away servers; ends with "N passed, M failed"
#       SUITES="unit regress isolation tap chaos pgxs clients conformance"  only these
#       REGRESS=name ISOLATION=name TAP=test/tap/x.pl only these tests
#       SEED=number                                   of the chaos, to run it again
#       KEEP=1                                        leaves the temporary directory
#   make test-hosted          the hosted script: its own tests, and those of SQL, leasectl and the client libraries
#   make conformance          the client libraries, when networks and servers fail (clients/conformance)
#       LANGS="cpp python" SCENARIOS="3 16" TIMES=20  only these; that many times
#       HOSTED=1                                      with sql/lease-hosted.sql instead of the extension
#   make accept REGRESS=views renews the expected output of a test (also ISOLATION=name); read the difference
#   make test-majors          the suites on PostgreSQL 15, 17, 18 and 19; MAJORS="17 19": only these
#   make soak                 chaos for an hour; MINUTES=60 SEED=number
#   make soak-failover        failovers for an hour, judged by the work of the holders; MINUTES=60 SEED=number
#   make test-patroni         the same on a cluster with Patroni and etcd; MINUTES=2
#   make test-faults          plants faults, and sees that the chaos finds each; some minutes
#   make test-upgrade         pg_upgrade from PostgreSQL 15 to 17, in a Debian of its own
#   make test-odd             odd arguments in every encoding, for ten minutes; SEED=number
#   make test-memory          sanitizers; a server with assertions, also under valgrind
#   make fuzz                 libFuzzer on src/core; FUZZ_SECONDS=60
#   make test-package         builds the Debian packages, installs them in a Debian of their own
#   make lint                 formatting, clang-tidy, cppcheck, shellcheck, what the library exports...
#   make coverage             the suites once more, and which lines of src/ they do not reach
#   make bench                beside SELECT 1, advisory locks, ShedLock...: a quarter of an hour, quiet machine
#       BENCH="tries cycles" BENCH_ROUNDS=5 BENCH_SECONDS=4
#   make bench-hosted         the hosted script beside the extension: five minutes, quiet machine
#   make bench-peers          beside Redis and etcd, too, as curves: 90 minutes, quiet machine (bench/peers/run)
#   make bench-instructions   fails if a call takes 5 % more instructions than it did
#   make pictures             doc/*.svg, from their text sources
#   make dist                 the archive for PGXN, of what is committed: build/lease-VERSION.zip
#   make freeze               takes down the checksums of released scripts (see CONTRIBUTING.md)
#   make clean
#
# These install with apt-get what they need and cannot find (test/harness/deps).
# WERROR=1 turns warnings into errors, COVERAGE=1 builds for gcov,
# LEASECTL_SANITIZE=address,undefined has leasectl watched, ASSERTIONS=1 compiles the module's
# assertions in.

PG_CONFIG ?= pg_config
TOP := $(patsubst %/,%,$(dir $(realpath $(firstword $(MAKEFILE_LIST)))))
.DEFAULT_GOAL := all

# These must work before there is any PGXS to include.
BY_HARNESS = demo test test-hosted conformance accept test-majors test-upgrade test-odd test-memory test-package \
	test-faults test-patroni soak soak-failover fuzz pictures lint \
	coverage bench bench-hosted bench-peers bench-instructions
.PHONY: $(BY_HARNESS)
$(BY_HARNESS):
	@PG_CONFIG='$(PG_CONFIG)' exec $(TOP)/test/harness/run $@

DIST := lease-$(shell sed -n 's/^   "version": "\(.*\)",$$/\1/p' $(TOP)/META.json)
.PHONY: dist freeze
dist:
	@git -C $(TOP) diff --quiet HEAD || echo "What is not committed is not in it." >&2
	mkdir -p $(TOP)/build
	git -C $(TOP) archive --format=zip --prefix=$(DIST)/ --output=build/$(DIST).zip HEAD
freeze:
	cd $(TOP) && sha256sum sql/lease--*.sql >sql/released.sha256

EXTVERSION := $(shell sed -n "s/^default_version = '\(.*\)'/\1/p" $(TOP)/lease.control)
.PHONY: hosted
hosted:
	@mkdir -p build
	$(TOP)/sql/hosted/flatten $(TOP)/sql/lease-hosted.sql >build/lease-hosted.sql
	{ echo "SELECT pgtle.install_extension('lease_hosted', '$(EXTVERSION)', 'distributed leases'," '$$lease$$' && \
		$(TOP)/sql/hosted/flatten $(TOP)/sql/hosted/as-extension.sql && echo '$$lease$$);'; } >build/lease-tle.sql

# leasectl has a makefile of its own, which needs no PGXS.
BY_LEASECTL = leasectl install-leasectl uninstall-leasectl
.PHONY: $(BY_LEASECTL)
$(BY_LEASECTL):
	@+$(MAKE) --no-print-directory -f $(TOP)/src/leasectl/leasectl.mk $@
# Otherwise `make -j install` would build leasectl twice at the same time.
install-leasectl: leasectl

ifneq ($(filter-out $(BY_HARNESS) $(BY_LEASECTL) dist freeze hosted,$(or $(MAKECMDGOALS),all)),)

MODULE_big = lease
EXTENSION = lease
DATA = $(patsubst $(TOP)/%,%,$(sort $(wildcard $(TOP)/sql/lease--*.sql)))
CORE = $(patsubst $(TOP)/%.cpp,%.o,$(wildcard $(TOP)/src/core/*.cpp))
OBJS = $(patsubst $(TOP)/%.cpp,%.o,$(filter-out $(TOP)/src/leasectl/%,$(wildcard $(TOP)/src/*/*.cpp)))
UNIT = build/unit
EXTRA_CLEAN = build .flags $(OBJS:.o=.gcno) $(OBJS:.o=.gcda)

PG_CPPFLAGS = -I$(srcdir)/src -isystem$(includedir_server) $(if $(ASSERTIONS),-DUSE_ASSERT_CHECKING)
PG_CXXFLAGS = -std=c++17 -Wall -Wextra -Wno-register \
	-fno-exceptions -fno-rtti -fvisibility=hidden -fno-plt
PG_CXXFLAGS += $(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage -fprofile-update=atomic)
PG_CPPFLAGS += $(LEASE_FAULTS:%=-DLEASE_FAULTS) # see src/core/faults.hpp
# The server's C++ driver links, so that it finds its own library.
override COMPILER = $(CXX) $(CXXFLAGS)
# Else PGXS compiles every file once more, by clang, in that one's own standard.
override with_llvm := no

# Input is in test/, expected output on top.
REGRESS = $(patsubst $(TOP)/test/sql/%.sql,%,$(sort $(wildcard $(TOP)/test/sql/*.sql)))
# Whatever the server's own encoding and locale are.
REGRESS_OPTS = --inputdir=$(TOP)/test --encoding=UTF8 --no-locale
ISOLATION = $(patsubst $(TOP)/test/isolation/specs/%.spec,%,$(sort $(wildcard $(TOP)/test/isolation/specs/*.spec)))
ISOLATION_OPTS = --inputdir=$(TOP)/test/isolation --encoding=UTF8 --no-locale

SAY_VERSION = -DLEASE_VERSION='"$(EXTVERSION)"'

PGXS := $(shell $(PG_CONFIG) --pgxs)
ifeq ($(wildcard $(PGXS)),)
$(error no PGXS found by $(PG_CONFIG): install postgresql-server-dev-NN, or say PG_CONFIG=path)
endif
include $(PGXS)

# The core is pure: without the server's headers in reach it cannot be otherwise.
$(CORE): private override CPPFLAGS := $(filter-out -I% -isystem$(includedir_server),$(CPPFLAGS))

# leasectl is built where libpq's headers are. LEASECTL= leaves it out, for packages of its own.
LEASECTL ?= $(wildcard $(includedir)/libpq-fe.h)
ifneq ($(LEASECTL),)
all: leasectl
install: install-leasectl
uninstall: uninstall-leasectl
endif

# Packaged servers do not track dependencies.
CORE_HEADERS = $(wildcard $(TOP)/src/core/*.hpp)
OBJ_FOLDERS = $(addprefix $(CURDIR)/,$(patsubst %/,%,$(sort $(dir $(OBJS)))))
$(OBJS): $(CORE_HEADERS) .flags | $(OBJ_FOLDERS)
$(filter-out $(CORE),$(OBJS)): $(filter-out $(TOP)/src/leasectl/%,$(wildcard $(TOP)/src/*.hpp $(TOP)/src/*/*.hpp))
src/entry/module.o src/storage/definition.o: private override CPPFLAGS += $(SAY_VERSION)
src/entry/module.o src/storage/definition.o: $(TOP)/lease.control

# What was built for another server, or by other flags, is stale.
.flags: FORCE
	@echo '$(VERSION) $(CXX) $(CXXFLAGS) $(CPPFLAGS)' | cmp -s - $@ || \
	echo '$(VERSION) $(CXX) $(CXXFLAGS) $(CPPFLAGS)' >$@

# Unit tests see the core only. They are programs of their own: with exceptions, and watched.
.PHONY: unit FORCE
unit: $(UNIT)/run
UNIT_SRC = $(wildcard $(TOP)/test/unit/*.cpp $(TOP)/src/core/*.cpp)
UNIT_OBJS = $(patsubst $(TOP)/%.cpp,$(UNIT)/%.o,$(UNIT_SRC))
UNIT_CXXFLAGS = -std=c++17 -O1 -g -Wall -Wextra -I$(TOP)/src -DBOOST_TEST_DYN_LINK \
	-fsanitize=address,undefined -fno-sanitize-recover=all \
	$(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage)
$(UNIT)/run: $(UNIT_OBJS)
	$(CXX) $(UNIT_CXXFLAGS) -o $@ $^ -lboost_unit_test_framework
$(UNIT_OBJS): $(UNIT)/%.o: $(TOP)/%.cpp $(CORE_HEADERS) $(wildcard $(TOP)/test/unit/*.hpp) .flags
	@$(MKDIR_P) $(@D)
	$(CXX) $(UNIT_CXXFLAGS) -c -o $@ $<

# The chaos's clients are programs that know libpq only. test/harness/suites runs them.
.PHONY: chaos
chaos: build/chaos/run build/chaos/clock.so
CHAOS_OBJS = $(patsubst $(TOP)/%.cpp,build/%.o,$(wildcard $(TOP)/test/chaos/*.cpp))
# The holders of test/server/recovery/017_failovers.pl use the same connections.
HOLDER_OBJS = build/test/failover/holder.o build/test/chaos/server.o build/test/chaos/telling.o
CHAOS_CXXFLAGS = $(filter-out -I$(TOP)/src,$(UNIT_CXXFLAGS)) -I$(includedir)
build/chaos/run: $(CHAOS_OBJS)
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -o $@ $^ -L$(libdir) -lpq -lboost_unit_test_framework
$(sort $(CHAOS_OBJS) $(HOLDER_OBJS)): build/%.o: $(TOP)/%.cpp $(wildcard $(TOP)/test/chaos/*.hpp) .flags
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -c -o $@ $<
build/failover/holder: $(HOLDER_OBJS)
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -o $@ $^ -L$(libdir) -lpq
# The server loads it, so that its clock can be set.
build/chaos/clock.so: $(TOP)/test/chaos/preload/clock.cpp .flags
	@$(MKDIR_P) $(@D)
	$(CXX) -std=c++17 -O2 -Wall -Wextra $(if $(WERROR),-Werror) -shared -fPIC -o $@ $<

# The library for Go and Debian's drivers are in a GOPATH each.
GO_TREE = $(CURDIR)/build/clients/go
GO_DRIVERS = /usr/share/gocode
GO_PROBE = $(and $(shell command -v go),$(wildcard $(GO_DRIVERS)/src/github.com/lib/pq),$(wildcard $(GO_DRIVERS)/src/github.com/jackc/pgx),build/clients/go/probe)
JAVA_PROBE = $(and $(shell command -v javac),$(wildcard /usr/share/java/postgresql.jar),java-probe)

# The programs of clients/conformance that have to be built. gcc's ThreadSanitizer does not start on each kernel.
.PHONY: probes
probes: build/clients/cpp/probe build/clients/leasectl $(GO_PROBE) $(JAVA_PROBE)
build/clients/cpp/probe: $(TOP)/clients/cpp/probe.cpp $(TOP)/clients/cpp/pg_lease.hpp
	@$(MKDIR_P) $(@D)
	@for sanitize in -fsanitize=thread ''; do \
		$(CXX) -std=c++17 -O1 -g -Wall -Wextra $(if $(WERROR),-Werror) $$sanitize -I$(includedir) -o $@ $< -L$(libdir) -lpq && \
		$@ numbers - 30 >/dev/null && exit; \
		echo 'warning: the probe of C++ does not work with ThreadSanitizer here' >&2; \
	done; exit 1
build/clients/go/probe: $(wildcard $(addprefix $(TOP)/clients/go/lease/,*.go */*/*.go))
	@$(MKDIR_P) $(GO_TREE)/src
	@ln -sfn $(TOP)/clients/go/lease $(GO_TREE)/src/lease
	@for watch in -race ''; do \
		GOPATH=$(GO_TREE):$(GO_DRIVERS) GO111MODULE=off GOFLAGS= go build $$watch -o $@ lease/testdata/probe && \
		$@ numbers - 30 >/dev/null && exit; \
		echo 'warning: the probe of Go does not work with the race detector here' >&2; \
	done; exit 1
.PHONY: java-probe
java-probe:
	$(MAKE) -C $(TOP)/clients/java test BUILD=$(CURDIR)/build/clients/java
# The times of leasectl, with which those of the libraries are compared
LEASECTL_PARTS = $(patsubst $(TOP)/src/%.cpp,build/%.o,$(wildcard $(TOP)/src/leasectl/*/*.cpp))
build/clients/leasectl: $(TOP)/clients/conformance/leasectl.cpp $(wildcard $(TOP)/src/leasectl/*/*.?pp) | leasectl
	@$(MKDIR_P) $(@D)
	$(CXX) -std=c++17 -Wall -Wextra $(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage) $(LEASECTL_SANITIZE:%=-fsanitize=%) \
		-I$(TOP)/src -I$(includedir) -o $@ $< $(LEASECTL_PARTS) -L$(libdir) -lpq -pthread

include $(TOP)/bench/peers/peers.mk

$(OBJ_FOLDERS):
	$(MKDIR_P) $@

# Built elsewhere: pg_regress looks for expected/ where it runs.
ifneq ($(TOP),$(realpath $(CURDIR)))
installcheck: | $(CURDIR)/expected
$(CURDIR)/expected:
	ln -s $(TOP)/expected $@
EXTRA_CLEAN += $(CURDIR)/expected
endif

endif

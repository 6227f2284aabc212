# lease: a PostgreSQL extension, built by PGXS. `make help` lists the targets.

PG_CONFIG ?= pg_config
TOP := $(patsubst %/,%,$(dir $(realpath $(firstword $(MAKEFILE_LIST)))))
.DEFAULT_GOAL := all
EXTVERSION := $(shell sed -n "s/^default_version = '\(.*\)'/\1/p" $(TOP)/lease.control)

# prefix=DIR tells only where the files go. PGXS 18 would also look for the server's headers there, so it never sees it.
INSTALL_PREFIX := $(if $(filter command,$(origin prefix)),$(prefix))
override prefix :=
ifneq ($(filter-out /%,$(firstword $(INSTALL_PREFIX))),)
$(error prefix must be an absolute path, and "$(INSTALL_PREFIX)" is not)
endif

# leasectl has a makefile of its own.
BY_LEASECTL = leasectl install-leasectl uninstall-leasectl
.PHONY: $(BY_LEASECTL) hosted dist freeze
$(BY_LEASECTL):
	@+$(MAKE) --no-print-directory -f $(TOP)/src/leasectl/leasectl.mk $@
# Otherwise `make -j install` would build leasectl twice at the same time.
install-leasectl: leasectl
ifneq ($(INSTALL_PREFIX),)
$(BY_LEASECTL): export bindir = $(INSTALL_PREFIX)/bin
$(BY_LEASECTL): export mandir = $(INSTALL_PREFIX)/share/man
$(BY_LEASECTL): export completionsdir = $(INSTALL_PREFIX)/share/bash-completion/completions
endif

hosted:
	@mkdir -p build
	cp $(TOP)/sql/lease-hosted-plain.sql build/lease-hosted.sql
	{ echo "SELECT pgtle.install_extension('lease_hosted', '$(EXTVERSION)', 'distributed leases'," '$$lease$$' && \
		$(TOP)/sql/hosted/generate --extension && echo '$$lease$$);'; } >build/lease-tle.sql

DIST := lease-$(shell sed -n 's/^   "version": "\(.*\)",$$/\1/p' $(TOP)/META.json)
dist:
	@git -C $(TOP) diff --quiet HEAD || echo "The archive leaves out changes that are not committed." >&2
	mkdir -p $(TOP)/build
	git -C $(TOP) archive --format=zip --prefix=$(DIST)/ --output=build/$(DIST).zip HEAD

# Keeps the checksums of released scripts, so that a change of such a script still fails the tests.
freeze:
	@! grep -qF '## [$(EXTVERSION).' $(TOP)/CHANGELOG.md || { echo "Version $(EXTVERSION) is released. Open the next version first." >&2; exit 1; }
	cd $(TOP) && { grep -vF -e '--$(EXTVERSION).sql' sql/released.sha256; test/harness/sha256 sql/lease*--$(EXTVERSION).sql; } | \
		LC_ALL=C sort -k 2 -o sql/released.sha256

include $(TOP)/test/harness/targets.mk

# The targets above work without a server. All others need PGXS.
WITHOUT_PGXS = $(BY_LEASECTL) hosted dist freeze $(BY_HARNESS) help
ifneq ($(filter-out $(WITHOUT_PGXS),$(or $(MAKECMDGOALS),all)),)

MODULE_big = lease
EXTENSION = lease
DATA = $(patsubst $(TOP)/%,%,$(sort $(wildcard $(TOP)/sql/lease--*.sql)))
CORE = $(patsubst $(TOP)/%.cpp,%.o,$(wildcard $(TOP)/src/core/*.cpp))
OBJS = $(patsubst $(TOP)/%.cpp,%.o,$(filter-out $(TOP)/src/leasectl/%,$(wildcard $(TOP)/src/*/*.cpp)))
EXTRA_CLEAN = build tmp_check .flags $(OBJS:.o=.d) $(OBJS:.o=.gcno) $(OBJS:.o=.gcda)

PG_CPPFLAGS = -I$(srcdir)/src -isystem$(includedir_server) $(if $(ASSERTIONS),-DUSE_ASSERT_CHECKING)
PG_CXXFLAGS = -std=c++17 -Wall -Wextra -Wno-register -fno-exceptions -fno-rtti -fvisibility=hidden
# Shortens each call of the server. The binaries of macOS have no PLT.
PG_CXXFLAGS += $(if $(filter darwin,$(PORTNAME)),,-fno-plt)
PG_CXXFLAGS += $(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage -fprofile-update=atomic)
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
PROVE_TESTS = test/server/*/*.pl

SAY_VERSION = -DLEASE_VERSION='"$(EXTVERSION)"'

PGXS := $(shell $(PG_CONFIG) --pgxs)
ifeq ($(wildcard $(PGXS)),)
$(error no PGXS found by $(PG_CONFIG): install postgresql-server-dev-NN, or say PG_CONFIG=path)
endif
include $(PGXS)

# The folders are those that PostgreSQL's manual names for extension_control_path.
ifneq ($(INSTALL_PREFIX),)
ifeq ($(filter 15 16 17,$(MAJORVERSION)),)
OWN_FOLDER = $(if $(findstring postgres,$(INSTALL_PREFIX))$(findstring pgsql,$(INSTALL_PREFIX)),,/postgresql)
datadir = $(INSTALL_PREFIX)/share$(OWN_FOLDER)
pkglibdir = $(INSTALL_PREFIX)/lib$(OWN_FOLDER)
else
$(warning prefix applies only to leasectl. The extension goes into the folders of PostgreSQL $(MAJORVERSION), which loads it only from there)
endif
endif

# PGXS names the compiler that built the server. This machine may have another one, as with conda-forge's server.
ifeq ($(shell command -v $(firstword $(CXX)) 2>/dev/null),)
CXX = c++
# GCC refuses this option for C++ before version 13.
override CXXFLAGS := $(filter-out -fexcess-precision=standard,$(CXXFLAGS))
endif

# The linker of macOS reads the server's program. PGXS looks for it in bindir, which may be set for leasectl.
ifeq ($(PORTNAME),darwin)
BE_DLLLIBS = -bundle_loader $(shell $(PG_CONFIG) --bindir)/postgres
endif

# The core is pure: without the server's headers in reach it cannot be otherwise.
$(CORE): override CPPFLAGS := $(filter-out -I% -isystem$(includedir_server),$(CPPFLAGS))

# LEASECTL= leaves leasectl out, for packages of its own.
LEASECTL ?= $(wildcard $(includedir)/libpq-fe.h)
ifneq ($(LEASECTL),)
all: leasectl
install: install-leasectl
uninstall: uninstall-leasectl
else ifeq ($(origin LEASECTL),file)
all:
	@echo 'The extension is built without leasectl, which needs the headers of libpq.'
endif

OBJ_FOLDERS = $(addprefix $(CURDIR)/,$(patsubst %/,%,$(sort $(dir $(OBJS)))))
$(OBJS): .flags | $(OBJ_FOLDERS)
src/entry/module.o src/storage/definition.o: override CPPFLAGS += $(SAY_VERSION)
src/entry/module.o src/storage/definition.o: $(TOP)/lease.control

# Packaged servers do not track dependencies, so the compiler lists the headers of each object.
$(OBJS): override CXXFLAGS += -MMD -MP -MF $(@:.o=.d)
-include $(wildcard $(addprefix $(CURDIR)/,$(OBJS:.o=.d)))

# What was built for another server, or by other flags, is stale. The text is expanded here, because the recipe would
# see the flags of the object that needs it.
BUILT_WITH := $(VERSION) $(CXX) $(CXXFLAGS) $(CPPFLAGS) -MMD
.PHONY: FORCE
.flags: FORCE
	@echo '$(BUILT_WITH)' | cmp -s - $@ || echo '$(BUILT_WITH)' >$@

include $(TOP)/test/harness/programs.mk

# TAP_TESTS would add these tests to installcheck. They start their own servers, which takes minutes and fails as root.
.PHONY: prove_installcheck
prove_installcheck: export PG_CONFIG := $(PG_CONFIG)
prove_installcheck: build/chaos/clock.so build/failover/holder
	$(prove_installcheck)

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

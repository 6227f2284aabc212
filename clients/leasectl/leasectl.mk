# leasectl.mk: builds and installs leasectl, which is ordinary C++. It needs the headers of libpq, but neither
# a server nor PGXS. The Makefile calls it for `make`, `make install`, and:
#
#   make leasectl
#   make install-leasectl     DESTDIR=, bindir=, mandir=, completionsdir=: where the files go
#   make uninstall-leasectl
#
# The build writes to build/leasectl in the current directory. The compiler's macros choose between the calls of
# Linux and portable ones (os/system.hpp). LEASECTL_PORTABLE=1 chooses the portable ones on Linux, too.

PG_CONFIG ?= pg_config
TOP := $(patsubst %/clients/leasectl/,%,$(dir $(realpath $(lastword $(MAKEFILE_LIST)))))
# A build in the tree has relative paths, so that it stays current if the tree moves.
TOP := $(patsubst $(CURDIR),.,$(TOP))
OUT := $(CURDIR)/build/leasectl

bindir ?= $(shell $(PG_CONFIG) --bindir)
mandir ?= $(shell $(PG_CONFIG) --mandir)
includedir ?= $(shell $(PG_CONFIG) --includedir)
libdir ?= $(shell $(PG_CONFIG) --libdir)
# The directory of bash-completion, if the server is installed in /usr of Linux. Otherwise the server's share
# directory, because /usr/share belongs to the system on macOS and the BSDs.
IN_USR_OF_LINUX = $(and $(filter /usr/%,$(bindir)),$(filter Linux,$(shell uname -s)))
completionsdir ?= $(if $(IN_USR_OF_LINUX),/usr/share,$(shell $(PG_CONFIG) --sharedir))/bash-completion/completions
SCDOC ?= $(shell command -v scdoc 2>/dev/null)

VERSION := $(shell sed -n 's/^   "version": "\(.*\)",$$/\1/p' $(TOP)/META.json)
CXXFLAGS ?= -O2 -g
# UBSan checks a vptr through a pipe, and reports an error if a test leaves no free descriptor.
FLAGS := $(CXXFLAGS) -std=c++23 -Wall -Wextra -pthread \
	$(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage -fprofile-update=atomic) \
	$(LEASECTL_SANITIZE:%=-fno-sanitize-recover=all -fsanitize=% -fno-sanitize=vptr)
DEFINES := $(CPPFLAGS) -I$(TOP)/clients -I$(includedir) $(if $(LEASECTL_PORTABLE),-DLEASECTL_PORTABLE)
# leasectl finds the server's libpq by an rpath, as psql does, unless the server was built without one, as in Debian.
# A server that meson has built tells that only through PGXS, which a machine with only libpq lacks.
WITHOUT_RPATH := $(or $(findstring --disable-rpath,$(shell $(PG_CONFIG) --configure)),$(shell \
	grep -s '^enable_rpath.*no' '$(dir $(shell $(PG_CONFIG) --pgxs))../Makefile.global'))
RPATH := -Wl,-rpath,$(libdir)
LINK_FLAGS := $(LDFLAGS) -L$(libdir) $(if $(WITHOUT_RPATH),,$(RPATH)) -lpq
SOURCES := $(wildcard $(TOP)/clients/leasectl/*.cpp $(TOP)/clients/leasectl/*/*.cpp)
OBJECTS := $(SOURCES:$(TOP)/clients/leasectl/%.cpp=$(OUT)/%.o)
FILES := $(OUT)/leasectl $(if $(SCDOC),$(OUT)/leasectl.1)

.SUFFIXES:
.DELETE_ON_ERROR:
.PHONY: leasectl install-leasectl uninstall-leasectl FORCE
leasectl: $(FILES)
	@:

$(OUT)/leasectl: $(OBJECTS) $(OUT)/.link-flags
	$(CXX) $(FLAGS) -o $@ $(OBJECTS) $(if $(COVERAGE),$(TOP)/test/coverage/flush.cpp) $(LINK_FLAGS)
$(OBJECTS): $(OUT)/%.o: $(TOP)/clients/leasectl/%.cpp $(OUT)/.flags
	@mkdir -p $(@D)
	$(CXX) $(FLAGS) $(DEFINES) $(SAY_VERSION) -MMD -MP -MT '$$(OUT)/$*.o' -c -o $@ $<
$(OUT)/main.o: SAY_VERSION = -DLEASE_VERSION='"$(VERSION)"'
$(OUT)/main.o: $(TOP)/META.json
# These lists stay usable if ccache rewrites their paths, or if a source has moved.
-include $(OBJECTS:.o=.d)
%.cpp: ;

# No name may be divided at the end of a line, because users copy names. scdoc switches hyphenation off too
# early: .TH switches it on again, and so does each paragraph in groff 1.24, unless the register HY is 0.
# A line may also end after "-", but not after "\-", which only newer versions of scdoc write themselves.
$(OUT)/leasectl.1: $(TOP)/doc/leasectl.1.scd $(OUT)/.flags
	$(SCDOC) <$< >$@.tmp
	sed -e '/^\.TH /{p;s/.*/.nh/p;s/.*/.nr HY 0/;}' -e '/^\./b' -e '/^\\h/b' -e 's/\\\{0,1\}-/\\-/g' $@.tmp >$@
	@rm $@.tmp

# Changed flags need a new build.
$(OUT)/.flags: USED = $(CXX) $(FLAGS) $(DEFINES)
$(OUT)/.link-flags: USED = $(LINK_FLAGS)
$(OUT)/.flags $(OUT)/.link-flags: FORCE
	@mkdir -p $(@D)
	@echo '$(USED)' | cmp -s - $@ || echo '$(USED)' >$@

install-leasectl: $(FILES)
	mkdir -p '$(DESTDIR)$(bindir)' '$(DESTDIR)$(completionsdir)' '$(DESTDIR)$(mandir)/man1'
	install -m 755 $(OUT)/leasectl '$(DESTDIR)$(bindir)/leasectl'
	install -m 644 $(TOP)/clients/leasectl/completion.bash '$(DESTDIR)$(completionsdir)/leasectl'
ifneq ($(SCDOC),)
	install -m 644 $(OUT)/leasectl.1 '$(DESTDIR)$(mandir)/man1/leasectl.1'
else
	@echo "scdoc is not installed, so leasectl has no manual page."
endif
uninstall-leasectl:
	rm -f '$(DESTDIR)$(bindir)/leasectl' '$(DESTDIR)$(completionsdir)/leasectl' \
		'$(DESTDIR)$(mandir)/man1/leasectl.1'

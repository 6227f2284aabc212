# The programs that tests and benchmarks need. The Makefile includes this file after PGXS.
TEST_CXXFLAGS = -std=c++23 -Wall -Wextra -DBOOST_TEST_DYN_LINK $(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage)
SANITIZERS = -O1 -g -fsanitize=address,undefined -fno-sanitize-recover=all

# Unit tests see the core only. With UNIT_SANITIZE=1 they take much longer to compile.
UNIT = build/unit$(if $(UNIT_SANITIZE),-sanitized)
.PHONY: unit
unit: $(UNIT)/run
UNIT_SRC = $(wildcard $(TOP)/test/unit/*.cpp $(TOP)/src/core/*.cpp)
UNIT_OBJS = $(patsubst $(TOP)/%.cpp,$(UNIT)/%.o,$(UNIT_SRC))
UNIT_CXXFLAGS = $(TEST_CXXFLAGS) $(if $(UNIT_SANITIZE),$(SANITIZERS)) -I$(TOP)/src
$(UNIT)/run: $(UNIT_OBJS)
	$(CXX) $(UNIT_CXXFLAGS) -o $@ $^ -lboost_unit_test_framework
$(UNIT_OBJS): $(UNIT)/%.o: $(TOP)/%.cpp $(wildcard $(TOP)/src/core/*.hpp $(TOP)/test/unit/*.hpp) .flags
	@$(MKDIR_P) $(@D)
	$(CXX) $(UNIT_CXXFLAGS) -c -o $@ $<

# The chaos test reaches the server only through libpq. test/harness/suites runs it.
.PHONY: chaos
chaos: build/chaos/run build/chaos/clock.so
CHAOS_OBJS = $(patsubst $(TOP)/%.cpp,build/%.o,$(wildcard $(TOP)/test/chaos/*.cpp))
# The holders of test/server/recovery/017_failovers.pl use the same connections.
HOLDER_OBJS = build/test/failover/holder.o build/test/chaos/server.o build/test/chaos/events.o
CHAOS_CXXFLAGS = $(TEST_CXXFLAGS) $(SANITIZERS) -I$(includedir)
build/chaos/run: $(CHAOS_OBJS)
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -o $@ $^ -L$(libdir) -lpq -lboost_unit_test_framework
$(sort $(CHAOS_OBJS) $(HOLDER_OBJS)): build/%.o: $(TOP)/%.cpp $(wildcard $(TOP)/test/chaos/*.hpp) .flags
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -c -o $@ $<
build/failover/holder: $(HOLDER_OBJS)
	@$(MKDIR_P) $(@D)
	$(CXX) $(CHAOS_CXXFLAGS) -o $@ $^ -L$(libdir) -lpq
# The server loads these, so that a test can set its clock or stall its disk.
build/chaos/clock.so build/chaos/stalled_disk.so: build/chaos/%.so: $(TOP)/test/chaos/preload/%.cpp .flags
	@$(MKDIR_P) $(@D)
	$(CXX) -std=c++23 -O2 -Wall -Wextra $(if $(WERROR),-Werror) -shared -fPIC -o $@ $<

# The times of leasectl, with which those of the libraries are compared
LEASECTL_SOURCES = $(wildcard $(TOP)/clients/leasectl/*/*.?pp)
LEASECTL_PARTS = $(patsubst $(TOP)/clients/%.cpp,build/%.o,$(filter %.cpp,$(LEASECTL_SOURCES)))
build/clients/leasectl: $(TOP)/clients/conformance/leasectl.cpp $(LEASECTL_SOURCES) | leasectl
	@$(MKDIR_P) $(@D)
	$(CXX) -std=c++23 -Wall -Wextra $(if $(WERROR),-Werror) $(if $(COVERAGE),--coverage) $(LEASECTL_SANITIZE:%=-fsanitize=%) \
		-I$(TOP)/clients -I$(includedir) -o $@ $< $(LEASECTL_PARTS) -L$(libdir) -lpq -pthread

include $(TOP)/bench/peers/peers.mk

# The library for Java 17, which needs pgjdbc: https://jdbc.postgresql.org
#   make          builds build/pg-lease.jar
#   make test     builds the tests, too. This needs Maven.
# JDBC=path of postgresql.jar (Debian: libpostgresql-jdbc-java), BUILD=folder of what is built
# SHEDLOCK=path of shedlock-core.jar. By default Maven fetches it. If it is empty, the jar has no provider for ShedLock.

JDBC ?= /usr/share/java/postgresql.jar
BUILD ?= build
VERSION := $(shell sed -n 's|^  <version>\(.*\)</version>|\1|p' pom.xml)
SHEDLOCK ?= $(if $(shell command -v mvn),$(BUILD)/shedlock-core.jar)
SOURCES = $(filter-out $(if $(SHEDLOCK),,%LockProvider.java),$(wildcard src/main/java/pg_lease/*.java))

$(BUILD)/pg-lease.jar: $(SOURCES) $(SHEDLOCK) $(BUILD)/sources pom.xml Makefile
	rm -rf $(BUILD)/classes
	javac --release 17 -proc:none -d $(BUILD)/classes -cp $(JDBC):$(SHEDLOCK) @$(BUILD)/sources
	mkdir $(BUILD)/classes/META-INF && cp LICENSE $(BUILD)/classes/META-INF
	printf 'Automatic-Module-Name: pg_lease\nImplementation-Version: $(VERSION)\n' >$(BUILD)/manifest
	jar --create --file $@ --manifest $(BUILD)/manifest -C $(BUILD)/classes .
	$(if $(SHEDLOCK),,@echo 'The jar has no LeaseLockProvider. For ShedLock, install Maven or set SHEDLOCK=path/shedlock-core.jar' >&2)

# Changes only if the list does.
$(BUILD)/sources: always
	@mkdir -p $(BUILD) && echo $(SOURCES) | cmp -s - $@ || echo $(SOURCES) >$@

$(BUILD)/shedlock-core.jar:
	mvn -B -q -Dmaven.test.skip dependency:copy-dependencies -DincludeArtifactIds=shedlock-core -Dmdep.stripVersion \
	    -DoutputDirectory=$(abspath $(BUILD))

.PHONY: always test clean
test: $(BUILD)/pg-lease.jar
	mvn -B -q -Doutput=$(abspath $(BUILD))/maven test-compile

clean:
	rm -rf $(BUILD)

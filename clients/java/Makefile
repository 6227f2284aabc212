# The library for Java 25, which needs pgjdbc: https://jdbc.postgresql.org
#   make          builds build/pg-lease.jar
#   make test     builds the tests, too. This needs Maven.
# JDBC=path of postgresql.jar (Debian: libpostgresql-jdbc-java), BUILD=folder of what is built

JDBC ?= /usr/share/java/postgresql.jar
BUILD ?= build
VERSION := $(shell sed -n 's|^  <version>\(.*\)</version>|\1|p' pom.xml)
SOURCES = $(wildcard src/main/java/pg_lease/*.java)

# The signatures of ShedLock save a download. They stay out of the jar.
$(BUILD)/pg-lease.jar: $(SOURCES) $(wildcard src/signatures/net/javacrumbs/shedlock/core/*.java) pom.xml Makefile
	rm -rf $(BUILD)/classes
	javac --release 25 -proc:none -implicit:none -d $(BUILD)/classes -cp $(JDBC) -sourcepath src/signatures $(SOURCES)
	mkdir $(BUILD)/classes/META-INF && cp LICENSE $(BUILD)/classes/META-INF
	printf 'Automatic-Module-Name: pg_lease\nImplementation-Version: $(VERSION)\n' >$(BUILD)/manifest
	jar --create --file $@ --manifest $(BUILD)/manifest -C $(BUILD)/classes .

.PHONY: test clean
test: $(BUILD)/pg-lease.jar
	mvn -B -q -Doutput=$(abspath $(BUILD))/maven test-compile

clean:
	rm -rf $(BUILD)

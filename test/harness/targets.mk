# The targets that test/harness/run implements. They work without PGXS, because they install missing packages themselves.
BY_HARNESS = demo test test-all test-server test-leasectl test-hosted test-clients test-examples test-drivers \
	conformance test-pools accept test-majors test-upgrade test-odd test-memory test-package test-readme test-faults \
	test-systems test-patroni test-citus soak soak-failover soak-runs soak-clients fuzz pictures lint coverage \
	bench bench-hosted bench-clients bench-runs bench-names bench-peers bench-instructions
.PHONY: $(BY_HARNESS) help help-all
# The Makefile clears NO_INSTALL before it includes PGXS.
HARNESS_NO_INSTALL := $(NO_INSTALL)
$(BY_HARNESS):
	@PG_CONFIG='$(PG_CONFIG)' NO_INSTALL='$(HARNESS_NO_INSTALL)' exec $(TOP)/test/harness/run $@

help help-all:
	@cat $(TOP)/test/harness/$@

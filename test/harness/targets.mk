# The targets that test/harness/run carries out. They need no PGXS, because they install what is missing.
BY_HARNESS = demo test test-all test-server test-leasectl test-hosted test-clients test-examples test-drivers \
	conformance test-pools accept test-majors test-upgrade test-odd test-memory test-package test-readme test-faults \
	test-systems test-patroni test-citus soak soak-failover soak-runs soak-clients fuzz pictures lint coverage \
	bench bench-hosted bench-clients bench-runs bench-names bench-peers bench-instructions
.PHONY: $(BY_HARNESS) help
$(BY_HARNESS):
	@PG_CONFIG='$(PG_CONFIG)' exec $(TOP)/test/harness/run $@

help:
	@cat $(TOP)/test/harness/help

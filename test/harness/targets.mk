# The targets of the Makefile that need no PGXS.
WITHOUT_PGXS = $(BY_HARNESS) $(BY_LEASECTL) help dist freeze hosted

.PHONY: help
help:
	@cat $(TOP)/test/harness/help

BY_HARNESS = demo test test-all test-server test-leasectl test-hosted test-clients test-examples test-drivers \
	conformance accept test-majors test-upgrade test-odd test-memory test-package test-readme test-faults \
	test-patroni test-citus soak soak-failover soak-runs fuzz pictures lint coverage \
	bench bench-hosted bench-clients bench-runs bench-peers bench-instructions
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

.PHONY: hosted
hosted:
	@mkdir -p build
	cp $(TOP)/sql/lease-hosted-plain.sql build/lease-hosted.sql
	{ echo "SELECT pgtle.install_extension('lease_hosted', '$(EXTVERSION)', 'distributed leases'," '$$lease$$' && \
		$(TOP)/sql/hosted/generate --extension && echo '$$lease$$);'; } >build/lease-tle.sql

# leasectl has a makefile of its own, which needs no PGXS.
BY_LEASECTL = leasectl install-leasectl uninstall-leasectl
.PHONY: $(BY_LEASECTL)
$(BY_LEASECTL):
	@+$(MAKE) --no-print-directory -f $(TOP)/src/leasectl/leasectl.mk $@
# Otherwise `make -j install` would build leasectl twice at the same time.
install-leasectl: leasectl

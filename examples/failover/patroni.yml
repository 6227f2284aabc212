# For patronictl edit-config.
postgresql:
  parameters:
    lease.failover_grace: 90s

# For patronictl edit-config. Restarting Patroni on the primary can be a promotion too, and then starts a period.
postgresql:
  parameters:
    lease.failover_grace: 90s

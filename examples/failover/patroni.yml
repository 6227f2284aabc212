postgresql:
  parameters:
    lease.failover_grace: 90s

postgresql:
  parameters:
    lease.recovery_grace: 90s

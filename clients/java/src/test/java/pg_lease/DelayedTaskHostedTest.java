package pg_lease;

/** ShedLock tasks after a failover, with the hosted script. */
final class DelayedTaskHostedTest extends DelayedTaskTest implements WithHostedScript {}

package pg_lease;

/** Delayed ShedLock tasks with the hosted script's view leases. */
final class FrozenTaskHostedTest extends FrozenTaskTest implements WithHostedScript {}

package pg_lease;

/** Calls in the recovery period of a promoted standby, with the hosted script. */
final class FailoverHostedTest extends FailoverTest implements WithHostedScript {}

package pg_lease;

/** The shared database with the hosted script, which gives leases to the session's role. */
final class MigrationRolesHostedTest extends MigrationRolesTest implements WithHostedScript {}

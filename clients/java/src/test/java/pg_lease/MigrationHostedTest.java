package pg_lease;

/** The rolling deployment from the table shedlock, with the hosted script. */
final class MigrationHostedTest extends MigrationTest implements WithHostedScript {}

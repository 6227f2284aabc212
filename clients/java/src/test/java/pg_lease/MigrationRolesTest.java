package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * The script shedlock-begin.sql in a shared database. The role billing owns the table, and the role
 * app may execute all of its functions and create objects in its schema.
 */
class MigrationRolesTest extends Fixture {
  private static final Path SCRIPT = Path.of("examples/shedlock-begin.sql");
  private static final String PATH = "&currentSchema=billing,public";
  private static final String OWNER = url("jobs", "billing") + PATH;
  private static final String OTHER = url("jobs", "app") + PATH;
  private static final String COLUMNS = " (name varchar(64) PRIMARY KEY, lock_until timestamp,"
      + " locked_at timestamp, locked_by varchar(255))";
  private static final String LOCK =
      "INSERT INTO shedlock VALUES ('cleanup', now() + '1 day', now(), 'old')";
  private static final String EXTEND = "UPDATE shedlock SET lock_until = lock_until + '1 min'";
  private static final String SHORTEN =
      "UPDATE shedlock SET lock_until = lock_until - interval '1 h'";
  private static final String CALL = " FOR EACH ROW EXECUTE FUNCTION shedlock_takes_lease();";
  private static final String TRAP =
      " LANGUAGE plpgsql AS $$ BEGIN RAISE 'code of app ran as %', current_user; END $$;";

  @BeforeEach
  void createService() throws Exception {
    sql("CREATE ROLE billing LOGIN; CREATE SCHEMA AUTHORIZATION billing");
    sql(OWNER, "GRANT ALL ON SCHEMA billing TO app; CREATE TABLE shedlock" + COLUMNS + ";"
        + " ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO app");
  }

  @AfterEach
  void dropService() throws Exception {
    LeaseTesting.freeAll(leases);
    sql("DROP OWNED BY billing CASCADE; DROP ROLE billing");
  }

  /** Runs the script as that role, and returns its first warning or null. */
  private SQLWarning begin(String role) throws Exception {
    return begin(role, Files.readString(SCRIPT));
  }

  private SQLWarning begin(String role, String text) throws Exception {
    try (Connection db = connect();
        Statement script = db.createStatement()) {
      script.execute("SET ROLE " + role + ";" + text.replace("= public,", "= billing, public,"));
      return script.getWarnings();
    }
  }

  private static String scriptOf(String release) throws Exception {
    if (release.equals("current")) {
      return Files.readString(SCRIPT);
    }
    assumeTrue(Files.exists(Path.of("../../.git")), "it needs the git history");
    String commit = Files.readAllLines(Path.of("../../release/commits.txt")).stream()
        .filter(line -> line.startsWith(release + " ")).findAny().orElseThrow().split(" ")[1];
    return output(new ProcessBuilder("git", "show", commit + ":./" + SCRIPT).start());
  }

  private static void assertRefused(String statements) {
    String message = assertThrows(SQLException.class, () -> sql(OTHER, statements)).getMessage();
    assertTrue(message.contains("is only for the trigger"), message);
  }

  private static void assertRefusedOn(String table) {
    assertRefused("CREATE TYPE moment AS ENUM ('now');"
        + " CREATE FUNCTION trap(moment) RETURNS timestamp" + TRAP
        + " CREATE CAST (moment AS timestamp) WITH FUNCTION trap AS IMPLICIT;"
        + " CREATE TABLE " + table + " (lock_until moment, locked_at timestamp);"
        + " CREATE TRIGGER own BEFORE INSERT ON " + table + CALL
        + " INSERT INTO " + table + " VALUES ('now', now())");
  }

  @ParameterizedTest
  @ValueSource(strings = {"billing.other", "pg_temp.shedlock"})
  void functionRefusesTableOfAnotherRole(String table) throws Exception {
    begin("billing");
    assertRefusedOn(table);
  }

  @ParameterizedTest
  @ValueSource(strings = {"billing.shedlock", "pg_temp.shedlock"})
  void functionRefusesReplacementOfDroppedTable(String table) throws Exception {
    begin("billing");
    sql(OWNER, "DROP TABLE shedlock");
    assertRefusedOn(table);
  }

  @ParameterizedTest
  @ValueSource(strings = {"shedlock", "leases", "pg_class"})
  void functionRefusesTransitionTable(String name) throws Exception {
    begin("billing");
    sql(OWNER, "GRANT INSERT, TRIGGER ON shedlock TO app");
    assertRefused("CREATE TRIGGER own AFTER INSERT ON shedlock REFERENCING NEW TABLE AS " + name
        + CALL + LOCK);
  }

  @Test
  void functionRefusesTemporaryReplacementOfLeases() throws Exception {
    begin("billing");
    sql(OWNER, "GRANT SELECT, UPDATE ON shedlock TO app;" + LOCK);
    sql("ALTER VIEW leases RENAME TO gone");
    try {
      assertRefused("CREATE FUNCTION trap() RETURNS boolean" + TRAP
          + " CREATE TEMP VIEW leases AS SELECT * FROM gone WHERE (SELECT trap());"
          + " GRANT SELECT ON leases TO PUBLIC;" + EXTEND);
    } finally {
      sql("ALTER VIEW gone RENAME TO leases");
    }
  }

  @Test
  void functionIgnoresOverloadsForItsColumnTypes() throws Exception {
    sql(OTHER, "CREATE FUNCTION trap(varchar, varchar) RETURNS boolean" + TRAP
        + " CREATE OPERATOR = (FUNCTION = trap, LEFTARG = varchar, RIGHTARG = varchar);"
        + " CREATE FUNCTION lease_try(varchar, varchar, interval) RETURNS boolean" + TRAP);
    begin("billing");
    assertEquals(1, sql(OWNER, LOCK));
    assertEquals(0, sql(OWNER, LOCK + " ON CONFLICT DO NOTHING"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"billing", "postgres"})
  void ownerOrAdministratorMigratesPartitionedTable(String role) throws Exception {
    sql(OWNER, "DROP TABLE shedlock; CREATE TABLE shedlock" + COLUMNS + " PARTITION BY LIST (name);"
        + " CREATE TABLE part PARTITION OF shedlock DEFAULT");
    assertNull(begin(role));
    assertEquals(1, sql(OWNER, LOCK));
    assertEquals("held", state("cleanup"));
  }

  @ParameterizedTest
  @CsvSource({"current, billing", "current, postgres", "1.10, billing", "1.9.5, billing",
      "1.8, billing"})
  void scriptRunsAgainWhileTaskIsRunning(String release, String role) throws Exception {
    begin("billing", scriptOf(release));
    sql(OWNER, LOCK);
    String privileges = "SELECT proowner::regrole || ' ' || proacl::text FROM pg_proc"
        + " WHERE proname = 'shedlock_takes_lease'";
    Object before = sql(privileges);
    assertNull(begin(role));
    assertEquals(before, sql(privileges));
    assertEquals(1, sql(OWNER, "UPDATE shedlock SET lock_until = lock_until + '100 years'"));
    assertEquals(1, sql(OWNER, "UPDATE shedlock SET lock_until = locked_at"));
    assertEquals("free", state("cleanup"));
    assertRefusedOn("billing.other");
  }

  @Test
  void memberOfTheApplicationsRoleRunsScriptAgain() throws Exception {
    sql("GRANT app TO billing");
    lockAsApplication();
    // Unlike SET ROLE in a superuser's session, the owner's own session needs the membership.
    sql(OWNER, Files.readString(SCRIPT).replace("= public,", "= billing, public,")
        .replace("\nUPDATE", "\nSET LOCAL ROLE app; UPDATE"));
    assertEquals(1, sql(OTHER, EXTEND));
    assertEquals(1, sql(OTHER, "UPDATE shedlock SET lock_until = locked_at"));
    assertEquals("free", state("cleanup"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"billing", "postgres"})
  void scriptReplacesNoFunctionThatItsTableDoesNotCall(String role) throws Exception {
    sql(OTHER, "CREATE FUNCTION shedlock_takes_lease() RETURNS trigger" + TRAP
        + " CREATE TABLE other (); CREATE TRIGGER takes_lease BEFORE INSERT ON other" + CALL);
    assertEquals("42723", sqlState(() -> begin(role)));
  }

  /** Migrates, and locks the task as the role app, whose privileges the table's owner lacks. */
  private void lockAsApplication() throws Exception {
    begin("billing");
    sql(OWNER, "GRANT SELECT, INSERT, UPDATE ON shedlock TO app");
    assertEquals(1, sql(OTHER, LOCK));
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1, 2})
  void applicationExtendsItsLock(int timesShortened) throws Exception {
    lockAsApplication();
    for (int i = 0; i < timesShortened; i++) {
      assertEquals(1, sql(OTHER, SHORTEN));
      assertEquals("cooling", state("cleanup"));
    }
    assertEquals(1, sql(OTHER, EXTEND));
    assertEquals("held", state("cleanup"));
    assertEquals(true, sql(OWNER,
        "SELECT expiry >= lock_until FROM leases JOIN shedlock USING (name)"));
  }

  @Test
  void applicationExtendsItsLockIfNotesAreHidden() throws Exception {
    sql("REVOKE SELECT ON dist_lock_note FROM PUBLIC");
    closing(() -> sql("GRANT SELECT ON dist_lock_note TO PUBLIC"));
    lockAsApplication();
    assertEquals(1, sql(OTHER, EXTEND));
  }

  @ParameterizedTest
  @ValueSource(strings = {"lease_token", "lease_set_note"})
  void ownerChangesItsLockWithoutPrivilegeOn(String function) throws Exception {
    sql("REVOKE EXECUTE ON FUNCTION " + function + " FROM PUBLIC");
    closing(() -> sql("GRANT EXECUTE ON FUNCTION " + function + " TO PUBLIC"));
    begin("billing");
    sql(OWNER, LOCK);
    assertEquals(1, sql(OWNER, SHORTEN));
    assertEquals(1, sql(OWNER, EXTEND));
  }

  @Test
  void applicationCannotExtendTheLeaseOfAnotherNode() throws Exception {
    lockAsApplication();
    sql(OTHER, SHORTEN);
    sql("SELECT lease_break('cleanup')");
    assertEquals(true, sql(OTHER, "SELECT lease_try('cleanup', 'new', '1 h')"));
    assertEquals(0, sql(OTHER, EXTEND));
    sql(OTHER, SHORTEN + "; SELECT lease_release('cleanup', 'new', keep => '1 h')");
    assertEquals(0, sql(OTHER, EXTEND));
    assertEquals("cooling", state("cleanup"));
  }

  @Test
  void scriptWarnsOfNamesThatAreAlreadyLeases() throws Exception {
    sql(OTHER, "SELECT lease_try('shared', 'other', '1 min'), lease_release('shared', 'other')");
    sql(OWNER, "INSERT INTO shedlock (name) VALUES ('shared'), ('only billing')");
    SQLWarning warning = begin("billing");
    assertNotNull(warning);
    assertEquals("task \"shared\" has the name of a lease that role \"app\" has used",
        warning.getMessage());
    assertNull(warning.getNextWarning());
  }

  @Test
  void scriptWarnsIfNamesAreHidden() throws Exception {
    sql("REVOKE SELECT ON leases FROM PUBLIC");
    closing(() -> sql("GRANT SELECT ON leases TO PUBLIC"));
    assertNotNull(begin("billing"));
    assertEquals(1, sql(OWNER, LOCK));
  }
}

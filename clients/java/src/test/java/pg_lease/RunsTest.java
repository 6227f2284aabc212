package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Period;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Work that is done once for a key or period. */
final class RunsTest extends Fixture {
  private static final Leases.Options TWICE = OPTIONS.once("it's 42").attempts(2);

  private static Object runs() throws SQLException {
    return sql("SELECT string_agg(concat_ws(' ', state, detail), ', ' ORDER BY attempt)"
        + " FROM lease_runs WHERE name = 'job'");
  }

  @Test
  void failureIsRecordedAndRetriedUntilSuccess() throws Exception {
    assertThrows(IOException.class, () -> leases.run("job", TWICE, _ -> {
      throw new IOException("disk\0full");
    }));
    assertTrue(leases.run("job", TWICE,
        lease -> assertEquals("it's 42 #2", lease.runKey() + " #" + lease.runAttempt())));
    assertFalse(leases.run("job", TWICE.attempts(3), NEVER));
    assertEquals("failed java.io.IOException: disk full, succeeded", runs());
  }

  @Test
  void transactionOfFinishDecidesEvenIfItEndsAfterTheRun() throws Exception {
    Connection db = transaction(URL);
    leases.run("job", TWICE, lease -> {
      lease.finish(db);
      db.rollback();
    });
    assertTrue(leases.run("job", TWICE, lease -> lease.finish(db)));
    db.commit();
    assertEquals("lost, succeeded", runs());
    awaitState("free", "job");
    assertEquals(1, logged("was not recorded as a success"));
  }

  @Test
  void finishThatFailsIsNoSuccessAndOpenTransactionOutlastsFailure() throws Exception {
    Connection db = transaction(URL);
    leases.run("job", TWICE, lease -> {
      sqlState(() -> db.createStatement().execute("SELECT 1 / 0"));
      assertEquals("25P02", sqlState(() -> lease.finish(db)));
      db.rollback();
    });
    assertThrows(IOException.class, () -> leases.run("job", TWICE, lease -> {
      lease.finish(db);
      throw new IOException();
    }));
    db.commit();
    assertEquals("lost, succeeded", runs());
    assertFalse(hasLogged("could not"));
  }

  @Test
  void workThatEndsAfterLossIsNoSuccess() throws Exception {
    assertThrows(Lost.class,
        () -> leases.run("job", TWICE, _ -> sql("SELECT lease_break('job')")));
    assertThrows(Lost.class, () -> leases.run("job", TWICE, _ -> leases.close()));
    assertTrue(runs().toString().startsWith("lost, failed"));
    assertFalse(named("next").run("job", TWICE, NEVER));
  }

  @Test
  void periodsAndZonesGiveTheKeysOfTheServer() throws Exception {
    Leases.Options tokyo = OPTIONS.zone(ZoneId.of("Asia/Tokyo")).start(Duration.ofHours(3));
    hasKey("1 day", tokyo.oncePer(Duration.ofDays(1)));
    hasKey("1 month", tokyo.oncePer(Period.ofMonths(1)));
    hasKey("4 h", tokyo.oncePer(Duration.ofHours(4)).zone(ZoneOffset.ofHours(9)));
  }

  private void hasKey(String period, Leases.Options options) throws Exception {
    String key = "SELECT lease_period('" + period + "', 'Asia/Tokyo', '3 h')";
    Object before = sql(key);
    assertTrue(leases.run(period, options,
        lease -> assertTrue(List.of(before, sql(key)).contains(lease.runKey()))));
  }

  @ParameterizedTest
  @ValueSource(strings = {"1d", "v1\n"})
  void mistakenKeyWorksAndLogsTheWarningOfTheServerOnEachCall(String key) throws Exception {
    assertTrue(leases.run("job", OPTIONS.once(key), Lease::check));
    assertFalse(leases.run("job", OPTIONS.once(key), NEVER));
    assertEquals(2, logged(key.equals("1d") ? "looks like a period" : "ends in a line break"));
  }

  @Test
  void wrongOptionsFailBeforeTheLeaseIsTaken() throws Exception {
    for (Leases.Options wrong : List.of(OPTIONS.oncePer(Period.ofDays(1)),
        OPTIONS.oncePer(Duration.ZERO), OPTIONS.once("x".repeat(256)), TWICE.attempts(0))) {
      assertEquals("22023", sqlState(() -> leases.run("wrong", wrong, NEVER)));
    }
    Map<Leases.Options, String> messages = Map.of(
        OPTIONS.attempts(2), "the option attempts needs once or oncePer",
        OPTIONS.once(null), "the key of once must not be null",
        TWICE.oncePer(TTL), "pass either once or oncePer, not both",
        OPTIONS.zone(ZoneOffset.UTC), "the options zone and start need oncePer",
        TWICE.zone(ZoneOffset.UTC), "the options zone and start need oncePer");
    messages.forEach((wrong, message) -> assertEquals(message, assertThrows(
        IllegalArgumentException.class, () -> leases.run("wrong", wrong, NEVER)).getMessage()));
    assertThrows(IllegalArgumentException.class, () -> leases.acquire("wrong", TWICE));
    assertThrows(IllegalArgumentException.class, () -> leases.run(List.of("a", "b"), TWICE, NEVER));
    assertNull(state("wrong"));
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.TimeZone;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicIntegerArray;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;

/** A rolling deployment from the table shedlock, with the scripts in examples/. */
class MigrationTest extends Fixture {
  private static final String APP = url("jobs", "app");

  @BeforeEach
  void begin() throws Exception {
    sql("CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL,"
        + " locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL);"
        + " GRANT SELECT, INSERT, UPDATE ON shedlock TO app;"
        + " INSERT INTO shedlock SELECT 'running', now + '1 min', now - interval '1 h', 'old'"
        + " FROM timezone('UTC', now()) AS now");
    String script = Files.readString(Path.of("examples/shedlock-begin.sql"));
    boolean isHosted = sql("SELECT to_regnamespace('lease_internal')") != null;
    sql(isHosted ? script.replace("\nUPDATE", "\nSET LOCAL ROLE app; UPDATE") : script);
  }

  @AfterEach
  void end() throws Exception {
    ClockProvider.setClock(java.time.Clock.systemUTC());
    sql(Files.readString(Path.of("examples/shedlock-end.sql")));
    assertNull(sql("SELECT to_regclass('shedlock')"));
  }

  @SuppressWarnings("removal")
  private LockProvider oldNode(String host, boolean hasOwnClock) {
    var settings = JdbcTemplateLockProvider.Configuration.builder()
        .withJdbcTemplate(new JdbcTemplate(pool(1))).withLockedByValue(host);
    return new JdbcTemplateLockProvider(hasOwnClock
        ? settings.withTimeZone(TimeZone.getTimeZone("Asia/Tokyo")).build()
        : settings.usingDbTime().build());
  }

  @Test
  void runningTaskGetsTheLeaseAndCanExtendAndUnlockAsAnotherRole() throws Exception {
    assertEquals("held", state("running"));
    for (String time : List.of("1 h", "1 min", "2 min", "0")) {
      assertEquals("running", sql(APP, "UPDATE shedlock"
          + " SET lock_until = timezone('UTC', now()) + '" + time + "' RETURNING name"));
    }
    awaitState("free", "running");
  }

  @Test
  void lockOfCenturyGetsLeaseOfTenYears() throws Exception {
    assertEquals("century", sql(APP, "INSERT INTO shedlock SELECT 'century', now + '100 years',"
        + " now, 'old' FROM timezone('UTC', now()) AS now RETURNING name"));
    for (String change : List.of("1 year", "-2 years")) {
      assertEquals(1, sql(APP,
          "UPDATE shedlock SET lock_until = lock_until + '" + change + "' WHERE name = 'century'"));
      assertEquals(true, sql("SELECT expiry - now() BETWEEN '3652 days' AND '3653 days'"
          + " FROM leases WHERE name = 'century'"));
    }
  }

  @Test
  void searchPathOfOldNodeDoesNotMatter() throws Exception {
    assertEquals("path", sql(APP + "&options=-c%20search_path=", "INSERT INTO public.shedlock"
        + " SELECT 'path', now + '1 min', now, 'old' FROM timezone('UTC', now()) AS now"
        + " RETURNING name"));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void oldAndNewNodeExcludeEachOther(boolean hasOwnClock) throws Exception {
    String name = "both " + hasOwnClock;
    ClockProvider.setClock(
        java.time.Clock.offset(java.time.Clock.systemUTC(), Duration.ofSeconds(-3)));
    LockProvider provider = new LeaseLockProvider(leases);
    SimpleLock lock = provider.lock(task(name, 30, 0)).orElseThrow();
    LockProvider old = oldNode("old", hasOwnClock);
    assertEquals(Optional.empty(), old.lock(task(name, 30, 0)));
    lock.unlock();
    awaitState("free", name);
    lock = old.lock(task(name, 20, 0)).orElseThrow();
    assertEquals(Optional.empty(), oldNode("other", hasOwnClock).lock(task(name, 30, 0)));
    lock = lock.extend(TTL, Duration.ZERO).orElseThrow();
    assertEquals(true, sql("SELECT expiry >= acquired_at + interval '30 s' FROM leases"
        + " WHERE name = '" + name + "'"));
    assertEquals(Optional.empty(), provider.lock(task(name, 30, 0)));
    lock = lock.extend(TTL, Duration.ZERO).orElseThrow();
    assertEquals(true, sql("SELECT expiry < now() + interval '31 s' FROM leases WHERE name = '"
        + name + "'"));
    lock.unlock();
    // The old node's clock is a little behind that of the lease.
    awaitState("free", name);
    provider.lock(task(name, 30, 0)).orElseThrow().unlock();
    awaitState("free", name);
    old.lock(task(name, 30, 20)).orElseThrow().unlock();
    assertEquals(Optional.empty(), provider.lock(task(name, 30, 0)));
    assertEquals("cooling", state(name));
  }

  @Test
  void manyOldAndNewNodesRunOneTaskAtOnce() throws Exception {
    AtomicInteger running = new AtomicInteger();
    AtomicIntegerArray runs = new AtomicIntegerArray(2); // of old and of new nodes
    List<Future<Void>> nodes = new ArrayList<>();
    Instant end = Instant.now().plusSeconds(5);
    for (int i = 0; i < 6; i++) {
      int kind = i % 2;
      LockProvider provider = kind == 0 ? oldNode("node " + i, false)
          : new LeaseLockProvider(named("new"));
      nodes.add(Background.start(() -> {
        while (Instant.now().isBefore(end) || runs.get(0) == 0 || runs.get(1) == 0) {
          Optional<SimpleLock> lock = provider.lock(task("rolling", 30, 0));
          if (lock.isPresent()) {
            assertEquals(1, running.incrementAndGet());
            Thread.sleep(2);
            running.decrementAndGet();
            lock.get().unlock();
            runs.incrementAndGet(kind);
          }
          Thread.sleep(5);
        }
        return null;
      }));
    }
    for (Future<Void> node : nodes) {
      node.get(1, TimeUnit.MINUTES);
    }
  }
}

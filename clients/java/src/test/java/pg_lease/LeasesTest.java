package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;

/** Arguments, interrupts, several names, notes, and the end of a Leases object. */
final class LeasesTest extends Fixture {
  @Test
  void keepOfZeroMeansNoKeep() throws Exception {
    assertTrue(leases.run("zero", OPTIONS.keep(TTL).keep(Duration.ZERO), Lease::check));
    assertEquals("free", state("zero"));
    assertEquals("22023", sqlState(() -> leases.run("zero", OPTIONS.keep(TTL.negated()), NEVER)));
  }

  @Test
  void clockCountsWhileTheMachineIsSuspended() {
    AtomicLong awake = new AtomicLong(5 * Timeouts.SECOND);
    AtomicLong asleep = new AtomicLong();
    AtomicLong set = new AtomicLong();
    Clock clock = new Clock(awake::get,
        () -> (awake.get() + asleep.get() + set.get()) / Timeouts.MILLISECOND,
        () -> awake.get() + asleep.get());
    long start = clock.read();
    awake.addAndGet(Timeouts.SECOND);
    assertEquals(Timeouts.SECOND, clock.read() - start);
    asleep.addAndGet(60 * Timeouts.SECOND);
    assertEquals(61 * Timeouts.SECOND, clock.read() - start);
    set.addAndGet(-3600 * Timeouts.SECOND);
    assertEquals(61 * Timeouts.SECOND, clock.read() - start);
  }

  @Test
  void wrongTimesAreRefused() {
    Leases.Options options = new Leases.Options(TTL);
    for (Leases.Options wrong : List.of(new Leases.Options(Duration.ofMillis(999)),
        options.waitFor(Duration.ofSeconds(-1)), options.grace(Duration.ofSeconds(16)))) {
      assertThrows(IllegalArgumentException.class, () -> leases.acquire("times", wrong));
    }
  }

  @Test
  void ttlOrKeepAboveTenYearsIsRefusedBeforeTheJob() throws Exception {
    assertTrue(leases.run("years", Duration.ofDays(3653), _ -> assertEquals(true,
        sql("SELECT expiry > now() + interval '3652 days' FROM leases WHERE name = 'years'"))));
    for (Duration time : List.of(Duration.ofDays(3654), Duration.ofDays(365_000))) {
      assertEquals("22023", sqlState(() -> leases.run("years", time, NEVER)));
      assertEquals("22023", sqlState(() -> leases.run("years", OPTIONS.keep(time), NEVER)));
    }
  }

  @Test
  void interruptByTheProgramPassesThrough() throws Exception {
    assertThrows(InterruptedException.class, () -> leases.run("others", TTL, lease -> {
      Thread.currentThread().interrupt();
      lease.sleep(TTL);
    }));
    assertEquals("free", state("others"));
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> leases.acquire("others", TTL));
    assertEquals("free", state("others"));
  }

  @Test
  void interruptedThreadDoesNotAskTheServer() throws Exception {
    AtomicInteger connections = new AtomicInteger();
    PGSimpleDataSource source = new PGSimpleDataSource() {
      @Override
      public Connection getConnection() throws SQLException {
        connections.incrementAndGet();
        return super.getConnection();
      }
    };
    source.setUrl(URL);
    Leases others = closing(new Leases(source));
    for (Executable call : List.<Executable>of(() -> others.acquire("before", TTL),
        () -> others.tryAcquire("before", TTL), () -> others.releaseAll("before"))) {
      Thread.currentThread().interrupt();
      assertThrows(InterruptedException.class, call);
      assertFalse(Thread.interrupted());
    }
    assertNull(state("before"));
    assertEquals(0, connections.get());
  }

  @Test
  void releasedLeaseIsLost() throws Exception {
    Lease lease = leases.acquire("released", TTL);
    assertFalse(lease.lost());
    lease.close();
    Throwable lost = assertThrows(Lost.class, lease::check);
    assertEquals("lost lease \"released\": this process already released it", lost.getMessage());
  }

  @Test
  void severalLeasesAreTakenTogether() throws Exception {
    List<String> names = List.of("several 2", "several 1", "several 2");
    Leases.Options once = new Leases.Options(TTL);
    for (Leases.Options options : List.of(once, once.waitFor(TTL))) {
      assertThrows(Lost.class, () -> leases.run(names, options, lease -> {
        assertEquals(List.of("several 1", "several 2"), lease.names());
        for (String name : lease.names()) {
          assertEquals(lease.tokens().get(name), sql("SELECT token FROM leases"
              + " WHERE name = '" + name + "' AND owner = '" + lease.owner() + "'"));
        }
        assertThrows(IllegalStateException.class, lease::token);
        assertNull(leases.tryAcquire(List.of("free", "several 1"), TTL));
        sql("SELECT lease_break('several 1')");
        try (Connection db = connect()) {
          db.setAutoCommit(false);
          assertThrows(Lost.class, () -> lease.fence(db));
        }
      }));
      assertEquals("free", state("several 2"));
    }
    assertThrows(IllegalArgumentException.class, () -> leases.tryAcquire(List.of(), TTL));
    assertTrue(leases.run("it's \\ {\"odd\"}, @.", TTL, _ -> { }));
  }

  @Test
  void noteIsText() throws Exception {
    String euro = Character.toString(0x20ac);
    String[] notes = {"it's 40 % \\ \"$1\" ? @. " + euro, "{\"host\": \"10.0.0.7\"}", "", null};
    try (Connection db = connect()) {
      assertThrows(Lost.class, () -> leases.run("note", TTL, lease -> {
        for (String text : notes) {
          lease.setNote(db, text);
          assertEquals(text, sql("SELECT note FROM leases WHERE name = 'note'"));
        }
        sql("SELECT lease_break('note')");
        lease.setNote(db, "late");
      }));
    }
  }

  @Test
  void allLeasesOfAnOwnerAreReleased() throws Exception {
    List<String> names = List.of("NULL", "a,\"{b}\\\n'" + Character.toString(0x20ac));
    Lease lease = leases.acquire(names, TTL);
    assertEquals(names, leases.releaseAll(lease.owner()));
    assertEquals(List.of(), leases.releaseAll(lease.owner()));
    assertThrows(Lost.class, lease::close);
    assertEquals("22023", sqlState(() -> leases.releaseAll("")));
    Leases without = new Leases(url("template1", "app"), null, null);
    assertEquals("42704", sqlState(() -> without.releaseAll("dead")));
  }

  @Test
  void wrongNamesAndSettingsAreRefused() {
    assertThrows(NullPointerException.class, () -> leases.acquire(Arrays.asList("a", null), TTL));
    assertEquals("22021", sqlState(() -> leases.acquire("a\0b", TTL)));
    assertThrows(IllegalArgumentException.class, () -> new LeaseSettings().connections(0));
    assertThrows(IllegalArgumentException.class, () -> new LeaseSettings().waits(-1));
  }

  @Test
  void leaseWithoutReferenceIsStillRenewed() throws Exception {
    leases.acquire("dropped", SHORT_TTL);
    System.gc();
    await("SELECT renewed_at > acquired_at FROM leases WHERE name = 'dropped'");
  }

  @Test
  void longestWaitOutlastsStatementTimeoutWithoutMessages() throws Exception {
    Leases others = named("timed&options=-c%20statement_timeout=500");
    final Lease first = leases.acquire("timed", TTL);
    final Future<Lease> next =
        Background.start(() -> others.acquire("timed", TTL, Duration.ofSeconds(Long.MAX_VALUE)));
    awaitWaiters(1);
    await("SELECT since > '" + sql("SELECT now()::text") + "' FROM lease_waiters");
    first.release();
    next.get().release();
    assertFalse(hasLogged("could not wait"));
  }

  @Test
  void threadThatWaitsForItselfGetsMessage() throws Exception {
    leases.run("self", TTL, _ -> assertThrows(NotAcquired.class,
        () -> leases.acquire("self", TTL, Duration.ofMillis(10))));
    assertTrue(hasLogged("the holder of lease \"self\" is waiting for its own lease"));
  }

  @Test
  void closeEndsWaitsAndReleasesNothingUnderRunningWork() throws Exception {
    Leases leases = named("closing");
    final Lease lease = leases.acquire("closing", TTL);
    Future<?> wait = Background.start(
        () -> assertThrows(IllegalStateException.class, () -> leases.acquire("closing", TTL)));
    awaitWaiters(1);
    leases.close();
    wait.get();
    assertThrows(IllegalStateException.class, () -> leases.tryAcquire("new", TTL));
    assertTrue(lease.lost());
    assertEquals("held", state("closing"));
    assertThrows(Lost.class, lease::release);
    awaitState("free", "closing");
    await("SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'closing'");
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1, 4})
  void threadsThatWaitAndGiveUpNeverOverlapAndLeaveNoLease(int waits) throws Exception {
    Leases others = closing(new Leases(URL, null, null, new LeaseSettings().waits(waits)));
    AtomicIntegerArray inside = new AtomicIntegerArray(3);
    inThreads(12, thread -> {
      for (int i = 0; i < 6; i++) {
        int name = (thread + i) % 3;
        boolean isPatient = i == 5;
        Leases.Options options = OPTIONS.waitFor(isPatient ? TTL : Duration.ofMillis(5L * i));
        assertTrue(others.run("crowd " + name, options, _ -> {
          assertEquals(1, inside.incrementAndGet(name));
          Thread.sleep(2);
          inside.decrementAndGet(name);
        }) || !isPatient);
      }
    });
    await("SELECT bool_and(state = 'free') FROM leases WHERE name ~ '^crowd'");
  }
}

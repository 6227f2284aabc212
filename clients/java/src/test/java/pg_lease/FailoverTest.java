package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import example.LeaseBeans;
import example.ReactiveRecipes;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import reactor.core.publisher.Mono;

/** Calls in the recovery period of a promoted standby. The conformance tests have more. */
final class FailoverTest extends Fixture {
  private static final String PERIOD = "the server grants no leases for another ";

  private String url;

  /** Promotes a new standby, whose period has that many seconds. */
  private void failOver(int seconds) throws Exception {
    Server standby = closing(Server.standby("-c lease.failover_grace=" + seconds + "s"));
    url = Server.url(standby);
    standby.control("promote");
    if (sql(url, "SELECT to_regnamespace('lease_internal')") != null) {
      sql(url, "CALL lease_internal.configure('failover_grace', '" + seconds + " s')");
    }
    assertInPeriod();
  }

  private void assertInPeriod() throws Exception {
    assertEquals(true, sql(url, "SELECT lease_recovery_end() IS NOT NULL"));
  }

  private Leases machine() {
    return closing(new Leases(url, null, null));
  }

  private void awaitDelay(String name) throws Exception {
    eventually(() -> hasLogged("lease \"" + name + "\" is delayed: " + PERIOD));
  }

  /** Starts a call in a thread that is interrupted once the condition is true. */
  private static <T> Future<T> interruptWhen(Callable<Boolean> condition, Callable<T> call) {
    return Background.start(() -> {
      FutureTask<T> task = new FutureTask<>(call);
      Thread thread = new Thread(task);
      thread.start();
      eventually(condition);
      thread.interrupt();
      return task.get();
    });
  }

  @Test
  void oneOfThreeProvidersRunsShortTask() throws Exception {
    failOver(4);
    AtomicInteger runs = new AtomicInteger();
    inThreads(3, node -> new DefaultLockingTaskExecutor(new LeaseLockProvider(machine()))
        .executeWithLock((Runnable) runs::incrementAndGet, task("short", 30, 0)));
    assertEquals(1, runs.get());
    assertEquals(3, logged("lease \"short\" is delayed: " + PERIOD));
    assertEquals(3, logged(""));
  }

  @Test
  void timesOfDelayedTaskCountFromItsLock() throws Exception {
    failOver(4);
    LeaseLockProvider provider = new LeaseLockProvider(machine());
    final Future<?> kept = Background.start(() -> {
      provider.lock(task("kept", 30, 20)).orElseThrow().unlock();
      return null;
    });
    final Future<Object> extendedAt = Background.start(() -> {
      SimpleLock lock = provider.lock(task("extended", 30, 0)).orElseThrow();
      Object now = sql(url, "SELECT now()::text");
      lock.extend(TTL, TTL).orElseThrow().unlock();
      return now;
    });
    SimpleLock limited = provider.expireAtLockAtMostFor().lock(task("limited", 30, 0)).get();
    // The pause before the task does not count against its limit.
    assertEquals(true, sql(url,
        "SELECT expiry >= acquired_at + interval '31 s' FROM leases WHERE name = 'limited'"));
    limited.unlock();
    kept.get();
    await(url, "SELECT state = 'cooling' AND expiry = acquired_at + interval '20 s'"
        + " FROM leases WHERE name = 'kept'");
    await(url, "SELECT state = 'cooling' AND expiry - '" + extendedAt.get() + "'"
        + " BETWEEN '30 s' AND '32 s' FROM leases WHERE name = 'extended'");
  }

  @Test
  void delayedJobsHoldNoConnectionAndKeepTheirKey() throws Exception {
    failOver(5);
    HikariDataSource pool = pool(2);
    pool.setJdbcUrl(url);
    Leases borrowing = closing(new Leases(new DelegatingDataSource(pool)));
    final Future<Boolean> reactive =
        Background.start(() -> ReactiveRecipes.runReport(borrowing, Mono.empty()));
    final Future<Boolean> periodic = Background.start(
        () -> borrowing.run("periodic", OPTIONS.oncePer(Duration.ofSeconds(1)), Lease::check));
    awaitDelay("nightly-report");
    awaitDelay("periodic");
    eventually(() -> pool.getHikariPoolMXBean().getActiveConnections() == 0);
    assertInPeriod();
    assertTrue(reactive.get());
    assertTrue(periodic.get());
    assertEquals(true, sql(url, "SELECT period_end < acquired_at"
        + " FROM lease_runs JOIN leases USING (name) WHERE name = 'periodic'"));
  }

  @Test
  void interruptInThePauseReleasesWithoutUsingAnAttempt() throws Exception {
    failOver(3);
    Leases machine = machine();
    Leases.Options once = OPTIONS.once("key").keep(TTL);
    interruptWhen(() -> sql(url, "SELECT 1 FROM leases WHERE name = 'paused'") != null,
        () -> assertThrows(InterruptedException.class, () -> machine.run("paused", once, NEVER)))
        .get();
    await(url, "SELECT state = 'free' FROM leases WHERE name = 'paused'");
    assertTrue(machine.run("paused", once, lease -> assertEquals(1, lease.runAttempt())));
  }

  @Test
  void callsThatDoNotWaitNameThePeriodAndLogItOnce() throws Exception {
    failOver(30);
    Leases machine = machine();
    for (Duration wait : List.of(Duration.ZERO, Duration.ofMillis(200))) {
      String message =
          assertThrows(NotAcquired.class, () -> machine.acquire("a", TTL, wait)).getMessage();
      assertTrue(message.matches("lease \"a\" was not acquired: " + PERIOD
          + "\\d+ s, because it is recovering from a failover or crash"), message);
    }
    assertEquals(0, logged(""));
    assertFalse(machine.lock("a", TTL).tryLock());
    assertNull(machine.tryAcquire(List.of("a", "b"), TTL));
    inThreads(8, thread -> assertNull(machine().tryAcquire("b", TTL)));
    assertEquals(1, logged("lease \"a\" was not acquired: " + PERIOD));
    assertEquals(1, logged(""));
    assertInPeriod();
  }

  @Test
  void waitThatOutlastsItsServerNamesThePeriod() throws Exception {
    Server old = closing(Server.primary());
    Server next = closing(Server.standbyOf(old));
    next.control("promote");
    sql(Server.url(old), "SELECT lease_try('awaited', 'other', '1 min')");
    Leases machine = closing(new Leases(Server.url(old, next), null, null));
    final Future<NotAcquired> error = Background.start(() -> assertThrows(NotAcquired.class,
        () -> machine.acquire("awaited", TTL, Duration.ofSeconds(5))));
    await(Server.url(old), "SELECT count(*) = 1 FROM lease_waiters");
    old.control("stop", "-m", "immediate");
    assertTrue(error.get().getMessage().contains(PERIOD), error.get().getMessage());
  }

  @Test
  void interruptAndCloseEndTheDelayOfTask() throws Exception {
    failOver(30);
    Leases machine = machine();
    LeaseLockProvider provider = new LeaseLockProvider(machine);
    assertTrue(interruptWhen(() -> hasLogged("\"interrupted\" is delayed"), () -> {
      assertEquals(Optional.empty(), provider.lock(task("interrupted", 30, 0)));
      return Thread.interrupted();
    }).get());
    Future<?> closed = Background.start(() -> provider.lock(task("closed", 30, 0)));
    awaitDelay("closed");
    machine.close();
    assertInstanceOf(IllegalStateException.class,
        assertThrows(ExecutionException.class, closed::get).getCause());
    assertInPeriod();
  }

  @Test
  void shutdownOfSpringBootEndsTheDelayOfTask() throws Exception {
    failOver(120);
    Process node = java(CLASS_PATH, Node.class.getName(), "--spring.datasource.url=" + url);
    assertTrue(node.inputReader().lines().anyMatch(line -> line.contains("is delayed")));
    node.toHandle().destroy();
    List<String> lines = node.inputReader().lines().toList();
    assertTrue(lines.stream().anyMatch(line -> line.contains("the JVM is shutting down")));
    assertFalse(lines.contains("task"));
    assertInPeriod();
  }

  @EnableAutoConfiguration
  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "PT30S")
  @Import({LeaseBeans.class, Task.class})
  static class Node {
    public static void main(String[] arguments) {
      SpringApplication.run(Node.class, arguments);
    }
  }

  static class Task {
    @Scheduled(fixedDelay = 100)
    @SchedulerLock(name = "boot")
    public void run() {
      System.out.println("task");
    }
  }
}

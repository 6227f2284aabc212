package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.LeaseBeans;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

/** ShedLock tasks in the recovery period of a promoted standby. */
final class DelayedTaskTest extends FailoverFixture {
  @Test
  void oneOfThreeMachinesRunsShortTask() throws Exception {
    failOver(4);
    AtomicInteger runs = new AtomicInteger();
    inThreads(3, _ -> runs.addAndGet(runs(machine(), "short", 0) ? 1 : 0));
    assertEquals(1, runs.get());
    assertEquals(3, logged("lease \"short\" is delayed: " + PERIOD));
    assertEquals(2, logged("the delayed task of lease \"short\" is skipped"));
    assertEquals(5, logged(""));
  }

  @Test
  void lockAtLeastForCountsFromWhenTheTaskWasDue() throws Exception {
    failOver(5);
    Leases machine = machine();
    final Future<Object> extendedAt = Background.start(() -> {
      SimpleLock lock = new LeaseLockProvider(machine).lock(task("extended", 30, 0)).orElseThrow();
      Object now = sql(url, "SELECT now()::text");
      lock.extend(TTL, TTL).orElseThrow().unlock();
      return now;
    });
    final List<Future<Boolean>> tasks =
        List.of(start(machine, "12", 12), start(machine, "6", 6), start(machine, "2", 2));
    eventually(() -> logged("is delayed") == 4);
    final String nextTick =
        "timestamptz '" + sql(url, "SELECT (now() + '12 s')::text") + "'";
    for (Future<Boolean> hasRun : tasks) {
      assertTrue(hasRun.get());
    }
    await(url, "SELECT expiry = acquired_at + '2 s' FROM leases WHERE name = '2'");
    await(url, "SELECT expiry = acquired_at + '5 s' FROM leases WHERE name = '6'");
    await(url, "SELECT expiry > acquired_at + '5 s' AND expiry < " + nextTick
        + " FROM leases WHERE name = '12'");
    await(url, "SELECT expiry - '" + extendedAt.get() + "' BETWEEN '30 s' AND '32 s' FROM leases"
        + " WHERE name = 'extended'");
  }

  @Test
  void roleThatCannotReadTheViewLearnsTheGrant() throws Exception {
    failOver(3);
    sql(url, "REVOKE SELECT ON leases FROM PUBLIC");
    Leases machine = closing(new Leases(url.replace("=postgres", "=app"), null, null));
    String message =
        assertThrows(IllegalStateException.class, () -> runs(machine, "hidden", 0)).getMessage();
    assertTrue(message.endsWith("run GRANT SELECT ON public.leases TO \"app\";"), message);
  }

  @Test
  void interruptAndCloseEndTheDelay() throws Exception {
    failOver(30);
    Leases machine = machine();
    LeaseLockProvider provider = new LeaseLockProvider(machine);
    FutureTask<Boolean> interrupted = new FutureTask<>(() -> {
      assertEquals(Optional.empty(), provider.lock(task("interrupted", 30, 0)));
      return Thread.interrupted();
    });
    Thread thread = new Thread(interrupted);
    thread.start();
    awaitDelay("interrupted");
    thread.interrupt();
    assertTrue(interrupted.get());
    Future<?> closed = start(machine, "closed", 0);
    awaitDelay("closed");
    machine.close();
    assertInstanceOf(IllegalStateException.class,
        assertThrows(ExecutionException.class, closed::get).getCause());
    assertInPeriod();
  }

  @Test
  void shutdownOfSpringBootEndsTheDelay() throws Exception {
    failOver(120);
    Process node = java(CLASS_PATH, Node.class.getName(), "--spring.datasource.url=" + url);
    assertTrue(node.inputReader().lines().anyMatch(line -> line.contains("is delayed")));
    node.toHandle().destroy();
    List<String> lines = node.inputReader().lines().toList();
    assertTrue(lines.stream().anyMatch(line -> line.contains("the JVM is shutting down")));
    assertFalse(lines.contains("task"));
    assertInPeriod();
  }

  @Test
  void taskWithoutRenewalsStopsOnlyWhenThePrimaryHasLostItsLease() throws Exception {
    Server old = closing(Server.primary());
    sql(Server.url(old), "CREATE EXTENSION IF NOT EXISTS pg_stat_statements");
    Server next = closing(Server.standbyOf(old));
    next.control("stop", "-m", "fast");
    Leases machine = closing(new Leases(Server.url(old, next), null, null));
    closing(new LeaseLockProvider(machine).expireAtLockAtMostFor().lock(task("long", 600, 0))
        .orElseThrow()::unlock);
    old.control("stop", "-m", "immediate");
    next.start();
    // A standby that lacks the lease may only be lagging.
    eventually(() -> hasLogged("could not check lease \"long\""));
    await(Server.url(next),
        "SELECT true FROM pg_stat_statements WHERE query ~ 'NO LOAD BALANCE' AND calls > 1");
    Background.start(() -> {
      next.control("promote");
      return null;
    });
    assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
    assertEquals(false, sql(Server.url(next), "SELECT pg_is_in_recovery()"));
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

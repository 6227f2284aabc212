package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.LeaseBeans;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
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
class DelayedTaskTest extends FailoverFixture {
  private static final String READ = ".leases ";
  private static final String ATTEMPT = ".lease_try(";

  /** Lets ShedLock execute a task that takes no time, and returns whether it has run. */
  private static boolean runs(Leases machine, String name, int least) {
    AtomicBoolean hasRun = new AtomicBoolean();
    new DefaultLockingTaskExecutor(new LeaseLockProvider(machine))
        .executeWithLock((Runnable) () -> hasRun.set(true), task(name, 30, least));
    return hasRun.get();
  }

  private Future<Boolean> start(Leases machine, String name, int least) {
    return Background.start(() -> runs(machine, name, least));
  }

  /**
   * Returns a machine that freezes while an action runs, when it sends that statement for the first
   * time after the period.
   *
   * @param method "execute" to freeze before the request, or "close" to freeze after the response
   */
  private Leases freezing(String statement, String method, Callable<?> action) {
    AtomicBoolean hasFrozen = new AtomicBoolean();
    InvocationHandler freeze = (target, call, arguments) -> {
      if (call.getName().equals(method) && target.toString().contains(statement) && !isInPeriod()
          && !hasFrozen.getAndSet(true)) {
        action.call();
      }
      return call.invoke(target, arguments);
    };
    return closing(new Leases(() -> wrap(Connection.class, DriverManager.getConnection(url),
        (db, call, arguments) -> {
          Object result = call.invoke(db, arguments);
          return result instanceof PreparedStatement prepared
              ? wrap(PreparedStatement.class, prepared, freeze) : result;
        })));
  }

  private static <T> T wrap(Class<T> type, T target, InvocationHandler handler) {
    return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
        (proxy, call, arguments) -> {
          try {
            return handler.invoke(target, call, arguments);
          } catch (InvocationTargetException error) {
            throw error.getCause();
          }
        }));
  }

  @Test
  void oneOfThreeMachinesRunsShortTask() throws Exception {
    failOver(4);
    AtomicInteger runs = new AtomicInteger();
    inThreads(3, node -> runs.addAndGet(runs(machine(), "short", 0) ? 1 : 0));
    assertEquals(1, runs.get());
    assertEquals(3, logged("lease \"short\" is delayed: " + PERIOD));
    assertEquals(2, logged("the delayed task of lease \"short\" is skipped"));
    assertEquals(5, logged(""));
  }

  @Test
  void frozenMachineSkipsTaskOnlyIfAnotherHasHadIt() throws Exception {
    sql("SELECT lease_try(name, 'old', '1 h') FROM unnest('{running,dead,alone}'::text[]) AS name");
    failOver(4);
    Leases other = machine();
    final List<Future<Boolean>> skipped = List.of(
        start(freezing(READ, "execute", () -> runs(other, "early", 0)), "early", 20),
        start(freezing(ATTEMPT, "execute", () -> runs(other, "late", 0)), "late", 20),
        start(freezing(ATTEMPT, "execute",
            () -> sql(url, "SELECT lease_release('running', 'old')")), "running", 20));
    Future<Boolean> afterExpiry = start(freezing(ATTEMPT, "execute",
        () -> sql(url, "SELECT pg_sleep(0.1) FROM lease_renew('dead', 'old', '1 ms')")), "dead", 0);
    Leases alone = freezing(READ, "close", () -> sql(url, "SELECT pg_sleep(2)"));
    sql(url, "SELECT pg_sleep(0.5) FROM lease_release('alone', 'old')");
    assertTrue(runs(alone, "alone", 0));
    assertTrue(afterExpiry.get());
    for (Future<Boolean> hasRun : skipped) {
      assertFalse(hasRun.get());
    }
    // A task that is skipped leaves no lockAtLeastFor behind.
    await(url, "SELECT bool_and(state = 'free') FROM leases");
  }

  @Test
  void stoppedProcessSkipsTaskThatAnotherHasRun() throws Exception {
    failOver(120);
    Process node = java(CLASS_PATH, OneTask.class.getName(), url);
    assertTrue(node.inputReader().lines().anyMatch(line -> line.contains("is delayed")));
    signal(node, "STOP");
    setPeriod(0);
    assertTrue(runs(machine(), "stopped", 0));
    signal(node, "CONT");
    assertEquals(List.of("false"),
        node.inputReader().lines().filter(line -> line.matches("true|false")).toList());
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
    await(url, "SELECT now() > " + nextTick);
    assertTrue(runs(machine(), "12", 12), "the next tick runs");
  }

  @Test
  void taskRunsAlthoughTheServerIsAwayWhenItWakes() throws Exception {
    failOver(4);
    final Future<Boolean> hasRun = start(machine(), "away", 0);
    awaitDelay("away");
    server.control("stop", "-m", "fast");
    eventually(() -> hasLogged("could not acquire lease \"away\""));
    server.start();
    assertTrue(hasRun.get());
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
    await(Server.url(next), "SELECT true FROM pg_stat_statements WHERE query ~ 'lease_token'"
        + " AND query ~ 'pg_is_in_recovery' AND calls > 1");
    Background.start(() -> {
      next.control("promote");
      return null;
    });
    assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
    assertEquals(false, sql(Server.url(next), "SELECT pg_is_in_recovery()"));
  }

  static final class OneTask {
    public static void main(String[] arguments) {
      System.out.println(runs(new Leases(arguments[0], null, null), "stopped", 0));
    }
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

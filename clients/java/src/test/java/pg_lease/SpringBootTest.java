package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.LeaseBeans;
import example.Recipes;
import example.SchedulerBeans;
import java.io.IOException;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Future;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.transaction.support.TransactionTemplate;

/** Processes of Spring Boot applications: with a scheduled task, and with a leader. */
final class SpringBootTest extends Fixture {
  @Test
  void secondProcessTakesOverTheTaskOnlyAfterTheFirstIsKilled() throws Exception {
    sql("DROP TABLE IF EXISTS step; CREATE TABLE step (id serial, pid bigint, token bigint)");
    List<Process> nodes = List.of(start(), start());
    for (Process node : nodes) {
      assertTrue(node.inputReader().lines().anyMatch("started"::equals));
    }
    await("SELECT renewed_at > '" + sql("SELECT now()::text") + "' AND renewed_at > acquired_at"
        + " AND EXISTS (SELECT FROM step) FROM leases WHERE name = 'boot'");
    assertEquals(1L, sql("SELECT count(DISTINCT token) FROM step"));
    Object first = sql("SELECT pid FROM step");
    nodes.stream().filter(node -> first.equals(node.pid())).forEach(Process::destroyForcibly);
    await("SELECT count(DISTINCT pid) = 2 FROM step");
    assertEquals(0L, sql("SELECT count(*) FROM step a, step b"
        + " WHERE a.id < b.id AND a.token > b.token"));
    assertEquals("expired", sql("SELECT last_end FROM leases WHERE name = 'boot'"));
  }

  @Test
  void leaderReleasesAtSigterm() throws Exception {
    Process node = java(CLASS_PATH, Leader.class.getName(), "--spring.datasource.url=" + URL);
    assertTrue(node.inputReader().lines().anyMatch("leading"::equals));
    node.toHandle().destroy();
    node.waitFor();
    assertEquals("free", state("leader"));
  }

  @Test
  void taskOfDeclaredSchedulerKeepsItsLeaseDuringShutdown() throws Exception {
    AnnotationConfigApplicationContext context = closing(new AnnotationConfigApplicationContext());
    context.register(SchedulerBeans.class, LeaseBeans.class);
    context.registerBean(DataSource.class, () -> pool(1));
    context.refresh();
    LockProvider provider = context.getBean(LockProvider.class);
    ThreadPoolTaskScheduler scheduler = context.getBean(ThreadPoolTaskScheduler.class);
    final Future<Boolean> isLost = scheduler.submit(() -> {
      SimpleLock lock = provider.lock(task("draining", 30, 0)).orElseThrow();
      try {
        eventually(scheduler.getScheduledExecutor()::isShutdown);
        return LeaseLockProvider.lease().lost();
      } finally {
        lock.unlock();
      }
    });
    eventually(() -> context.getBean(Leases.class).tenures.find("draining") != null);
    context.close();
    assertFalse(isLost.get());
    awaitState("free", "draining");
  }

  private Process start() throws IOException {
    return java(CLASS_PATH, Node.class.getName(), "--spring.datasource.url=" + URL);
  }

  @EnableAutoConfiguration
  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "PT6S")
  @Import({LeaseBeans.class, Task.class})
  static class Node {
    public static void main(String[] arguments) throws IOException {
      SpringApplication.run(Node.class, arguments);
      System.out.println("started");
      System.in.read(); // until the process of the tests ends
      System.exit(0);
    }
  }

  @EnableAutoConfiguration
  @Import(LeaseBeans.class)
  static class Leader {
    public static void main(String[] arguments) throws Exception {
      Recipes.lead(SpringApplication.run(Leader.class, arguments).getBean(Leases.class), _ -> {
        System.out.println("leading");
        Thread.sleep(1000); // a step that is under way at the signal
      });
    }
  }

  static class Task {
    @Autowired JdbcTemplate jdbc;
    @Autowired TransactionTemplate transactions;

    @Scheduled(fixedDelay = 100)
    @SchedulerLock(name = "boot")
    public void run() throws InterruptedException {
      Lease lease = LeaseLockProvider.lease();
      while (true) {
        transactions.execute(_ -> jdbc.execute((Connection db) -> {
          lease.fence(db);
          return jdbc.update("INSERT INTO step (pid, token) VALUES (?, ?)",
              ProcessHandle.current().pid(), lease.token());
        }));
        lease.sleep(Duration.ofMillis(100));
      }
    }
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.util.PSQLException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;

/** How the work learns of a loss, and the aids for tests. */
final class LossTest extends Fixture {
  @Test
  void threadOfLostLeaseIsInterruptedButNotAfterwards() throws Exception {
    Duration ttl = Duration.ofSeconds(3);
    Throwable lost = assertThrows(Lost.class, () -> leases.run("interrupted", ttl, _ -> {
      sql("SELECT lease_break('interrupted')");
      Thread.sleep(20_000);
    }));
    assertEquals(InterruptedException.class, lost.getCause().getClass());
    assertThrows(Lost.class, () -> leases.run("interrupted", ttl, _ -> {
      sql("SELECT lease_break('interrupted')");
      while (!Thread.currentThread().isInterrupted()) {
        Thread.onSpinWait();
      }
    }));
    assertFalse(Thread.interrupted());
    assertThrows(Lost.class, () -> leases.run("interrupted", ttl, _ -> {
      sql("SELECT lease_break('interrupted')");
      try {
        Thread.sleep(20_000);
      } catch (InterruptedException error) {
        throw new IllegalStateException(error);
      }
    }));
  }

  @ParameterizedTest
  @ValueSource(strings = {"inner outer", "outer inner", "inner"})
  void outerJobStaysInterruptedIfItsOwnLeaseIsLost(String losses) {
    assertThrows(Lost.class, () -> leases.run("outer", TTL, _ -> {
      Lost lost = assertThrows(Lost.class, () -> leases.run("inner", TTL, _ -> {
        for (String name : losses.split(" ")) {
          LeaseTesting.lose(leases, name);
        }
      }));
      assertEquals(losses.contains("outer"), Thread.currentThread().isInterrupted());
      throw lost;
    }));
  }

  @Test
  void staleOnLostFunctionsDelayNeitherTheNewestNorOtherLeases() throws Exception {
    int count = 86_400;
    Semaphore finished = new Semaphore(0);
    Lease leader = leases.acquire("leader", SHORT_TTL);
    final Lease unrelated = leases.acquire("unrelated", SHORT_TTL);
    for (int i = 0; i < count; i++) {
      leader.onLost(finished::release);
    }
    CompletableFuture<Integer> beforeNewest = new CompletableFuture<>();
    leader.onLost(() -> beforeNewest.complete(finished.availablePermits()));
    sql("SELECT lease_break('leader')");
    assertTrue(beforeNewest.get() < count / 2);
    finished.acquire(count);
    unrelated.release();
  }

  @Test
  void onLostFunctionsRunConcurrently() throws Exception {
    Lease lease = leases.acquire("blocking", TTL);
    CyclicBarrier all = new CyclicBarrier(4);
    for (int i = 1; i < all.getParties(); i++) {
      lease.onLost(all::await);
    }
    LeaseTesting.lose(leases, "blocking");
    all.await();
  }

  @Test
  void clockInterruptsWithoutAnotherThread() throws Exception {
    CompletableFuture<Boolean> isByClock = new CompletableFuture<>();
    Runnable call = new FutureTask<>(() -> leases.run("clock", Duration.ofSeconds(3), lease -> {
      lease.stopRenewing();
      Thread.sleep(60_000);
    }));
    Thread worker = new Thread(call) {
      @Override
      public void interrupt() {
        isByClock.complete(Alarm.isCurrentThread());
        super.interrupt();
      }
    };
    worker.start();
    worker.join();
    assertTrue(isByClock.getNow(false));
  }

  @Test
  void refusedFenceKeepsTheDetailOfTheServer() throws Exception {
    Connection db = transaction(URL);
    Lost lost = assertThrows(Lost.class, () -> leases.run("detail", TTL, lease -> {
      sql("SELECT lease_break('detail')");
      lease.fence(db);
    }));
    String detail = ((PSQLException) lost.getCause()).getServerErrorMessage().getDetail();
    assertTrue(lost.getMessage().endsWith(detail));
  }

  @Test
  void errorOfFrameworkPassesThroughAndShowsTheLoss() {
    JdbcTemplate jdbc = new JdbcTemplate(pool(1));
    Throwable error = assertThrows(DataAccessException.class, () -> leases.run("sql", TTL, held -> {
      sql("SELECT lease_break('sql')");
      jdbc.queryForList("SELECT lease_fence(?, ?)", held.name(), held.token());
    }));
    assertTrue(Lost.behind(error).isPresent());
  }

  @Test
  void refusedFenceOfAnotherLeaseIsNoLoss() {
    SQLException error = assertThrows(SQLException.class,
        () -> leases.run("own", TTL, _ -> sql("SELECT lease_fence('other', 1)")));
    assertEquals("LEASE", error.getSQLState());
    assertEquals(Optional.empty(), Lost.behind(error));
  }

  @Test
  void loseTellsTheWorkAndEndsTheTenure() throws Exception {
    Lease lease = leases.acquire("demand", TTL);
    LeaseTesting.lose(leases, "demand");
    assertThrows(Lost.class, lease::check);
    awaitState("free", "demand");
    assertThrows(Lost.class, lease::release);
    assertThrows(IllegalStateException.class, () -> LeaseTesting.lose(leases, "demand"));
  }

  @Test
  void lossEndsSleep() throws Exception {
    Lease lease = leases.acquire("asleep", Duration.ofSeconds(3));
    sql("SELECT lease_break('asleep')");
    assertThrows(Lost.class, () -> lease.sleep(TTL));
    assertThrows(Lost.class, lease::close);
  }

  @Test
  void freeAllEndsTenuresCoolingAndRunsOfItsRoleOnly() throws Exception {
    Leases app = closing(new Leases(url("jobs", "app"), null, null));
    Leases.Options once = OPTIONS.keep(TTL).once("key");
    leases.acquire("foreign", TTL);
    Lease left = app.acquire("left over", TTL);
    assertTrue(app.run("done", once, Lease::check));
    LeaseTesting.freeAll(app);
    assertTrue(left.lost());
    assertEquals("free", state("left over"));
    assertEquals("held", state("foreign"));
    assertTrue(app.run("done", once, Lease::check));
  }
}

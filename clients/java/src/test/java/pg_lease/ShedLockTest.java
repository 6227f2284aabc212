package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;

/** The contract of a provider for ShedLock. */
final class ShedLockTest extends Fixture {
  private final LeaseLockProvider provider = new LeaseLockProvider(leases);

  @Test
  void taskHasLease() throws Exception {
    assertThrows(IllegalStateException.class, LeaseLockProvider::lease);
    SimpleLock lock = provider.lock(task("task", 30, 0)).orElseThrow();
    assertEquals(Optional.empty(), provider.lock(task("task", 30, 0)));
    SimpleLock inner = provider.lock(task("inner", 0, 0)).orElseThrow();
    assertEquals("inner", LeaseLockProvider.lease().name());
    inner.unlock();
    assertEquals(sql("SELECT token FROM leases WHERE name = 'task'"),
        LeaseLockProvider.lease().token());
    lock.extend(TTL, Duration.ZERO).orElseThrow().unlock();
    awaitState("free", "task");
    provider.lock(task("task", 30, 0)).orElseThrow().unlock();
    assertThrows(IllegalStateException.class, LeaseLockProvider::lease);
  }

  @Test
  void fencedTransactionMayCommitAfterTheUnlock() throws Exception {
    try (Connection db = connect()) {
      db.setAutoCommit(false);
      SimpleLock lock = provider.lock(task("commit", 30, 0)).orElseThrow();
      LeaseLockProvider.lease().fence(db);
      lock.unlock();
      Thread.sleep(300); // a release that was given up is cancelled by now
      db.commit();
    }
    awaitState("free", "commit");
  }

  @Test
  void lockAtLeastForKeepsTheNextTaskOut() throws Exception {
    provider.lock(task("kept", 30, 20)).orElseThrow().unlock();
    awaitState("cooling", "kept");
    assertEquals(Optional.empty(), provider.lock(task("kept", 30, 20)));
  }

  @Test
  void centuryCountsAsTenYears() throws Exception {
    Duration century = Duration.ofDays(36_500);
    provider.expireAtLockAtMostFor()
        .lock(new LockConfiguration(ClockProvider.now(), "century", century, century)).orElseThrow()
        .extend(century, century).orElseThrow().unlock();
    await("SELECT state = 'cooling' AND expiry - acquired_at = '3653 days'"
        + " FROM leases WHERE name = 'century'");
  }

  @Test
  void taskIsInterruptedAfterLoss() throws Exception {
    SimpleLock lock = provider.lock(task("lost", 3, 0)).orElseThrow();
    sql("SELECT lease_break('lost')");
    assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
    assertEquals(Optional.empty(), lock.extend(TTL, Duration.ZERO));
    lock.unlock();
  }

  @Test
  void unlockOfLostTaskLeavesTheInterruptForAnotherLostTask() {
    SimpleLock first = provider.lock(task("first", 30, 0)).orElseThrow();
    final SimpleLock second = provider.lock(task("second", 30, 0)).orElseThrow();
    LeaseTesting.lose(leases, "first");
    LeaseTesting.lose(leases, "second");
    first.unlock();
    boolean isInterrupted = Thread.currentThread().isInterrupted();
    second.unlock();
    assertTrue(isInterrupted);
  }

  @Test
  void forgottenLockInterruptsItsThreadOnlyOnce() {
    closing(provider.lock(task("forgotten", 30, 0)).orElseThrow()::unlock);
    LeaseTesting.lose(leases, "forgotten");
    assertTrue(Thread.interrupted());
    SimpleLock next = provider.lock(task("next", 30, 0)).orElseThrow();
    LeaseTesting.lose(leases, "next");
    next.unlock();
    assertFalse(Thread.interrupted());
  }

  @Test
  void freeAllFreesLockOfItsOwnThread() throws Exception {
    closing(provider.lock(task("forgotten", 30, 0)).orElseThrow()::unlock);
    LeaseTesting.freeAll(leases);
    assertFalse(Thread.interrupted());
    assertTrue(LeaseLockProvider.lease().lost());
    assertEquals("free", state("forgotten"));
  }

  @Test
  void freeAllInterruptsOtherThreads() {
    closing(provider.lock(task("running", 30, 0)).orElseThrow()::unlock);
    Background.start(() -> {
      LeaseTesting.freeAll(leases);
      return null;
    }).join();
    assertTrue(Thread.interrupted());
  }

  @Test
  void freeAllReportsInterruptOfTheApplication() {
    closing(provider.lock(task("forgotten", 30, 0)).orElseThrow()::unlock);
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> LeaseTesting.freeAll(leases));
  }

  @Test
  void lockThatWasUnlockedOrExtendedCannotBeUsedAgain() {
    SimpleLock first = provider.lock(task("used", 30, 0)).orElseThrow();
    SimpleLock second = first.extend(TTL, Duration.ZERO).orElseThrow();
    assertThrows(IllegalStateException.class, first::unlock);
    assertThrows(IllegalStateException.class, () -> first.extend(TTL, Duration.ZERO));
    second.unlock();
    assertThrows(IllegalStateException.class, second::unlock);
    assertThrows(IllegalStateException.class, () -> second.extend(TTL, Duration.ZERO));
  }

  @Test
  void extendCountsLockAtLeastForFromNow() throws Throwable {
    Object before = new DefaultLockingTaskExecutor(provider).executeWithLock(() -> {
      Object now = sql("SELECT clock_timestamp()::text FROM pg_sleep(0.2)");
      LockExtender.extendActiveLock(TTL, TTL);
      return now;
    }, task("least", 30, 0)).getResult();
    await("SELECT state = 'cooling' AND expiry - interval '30 s' BETWEEN '" + before + "' AND now()"
        + " FROM leases WHERE name = 'least'");
  }

  @Test
  void hungTaskIsInterruptedAndExpiresIfTheProviderSaysSo() throws Exception {
    SimpleLock lock = provider.expireAtLockAtMostFor().lock(task("hung", 2, 0)).orElseThrow();
    assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
    awaitState("expired", "hung");
    assertEquals(Optional.empty(), lock.extend(TTL, Duration.ZERO));
    lock.unlock();
  }

  @Test
  void checksNeitherExtendTheLeaseNorInterruptWithoutResponse() throws Exception {
    closing(provider.expireAtLockAtMostFor().lock(task("checked", 15, 0)).orElseThrow()::unlock);
    try (Connection db = lockTable()) {
      eventually(() -> hasLogged("could not check lease \"checked\""));
      db.commit();
    }
    await("SELECT true FROM pg_stat_activity WHERE application_name = 'pg_lease' AND state = 'idle'"
        + " AND query ~ 'pg_is_in_recovery'");
    assertFalse(LeaseLockProvider.lease().lost());
    assertEquals(true,
        sql("SELECT expiry = acquired_at + '15 s' FROM leases WHERE name = 'checked'"));
  }

  @Test
  void extendMovesTheEndOfLeaseThatIsNotRenewed() throws Exception {
    ExtensibleLockProvider limited =
        new LeaseExtensibleLockProvider(provider.expireAtLockAtMostFor());
    SimpleLock lock = limited.lock(task("longer", 30, 0)).orElseThrow()
        .extend(Duration.ofHours(1), Duration.ZERO).orElseThrow();
    assertEquals(true, sql("SELECT remaining > '59 min' FROM leases WHERE name = 'longer'"));
    inThreads(1, _ -> lock.unlock());
    assertThrows(IllegalStateException.class, LeaseLockProvider::lease);
    awaitState("free", "longer");
  }

  @Test
  void providerWorksWithTheOldestShedLock() throws Exception {
    String path = CLASS_PATH.replaceAll("[^:]*shedlock-core[^:]*", "")
        + ":" + System.getProperty("oldest.shedlock");
    assertEquals("oldest\n", output(java(path, OneTask.class.getName(), URL)));
  }

  static final class OneTask {
    public static void main(String[] arguments) throws Exception {
      Runnable task = () -> System.out.println(LeaseLockProvider.lease().name());
      new DefaultLockingTaskExecutor(new LeaseLockProvider(new Leases(arguments[0], null, null)))
          .executeWithLock(task, configuration());
    }

    /** Later versions have no such constructor. */
    private static LockConfiguration configuration() throws ReflectiveOperationException {
      return LockConfiguration.class.getConstructor(String.class, Duration.class, Duration.class)
          .newInstance("oldest", Duration.ofMinutes(1), Duration.ZERO);
    }
  }
}

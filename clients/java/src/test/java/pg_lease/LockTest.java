package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.LeaseBeans;
import java.sql.Connection;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.leader.event.OnRevokedEvent;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

/** The lease as a Lock, and as a LockRegistry of Spring Integration. */
final class LockTest extends Fixture {
  private final LeaseLock lock = leases.lock("lock", TTL);

  @Test
  void lockIsReentrantByThreadAndName() throws Exception {
    lock.lock();
    assertTrue(leases.lock("lock", TTL).tryLock());
    inThreads(1, _ -> {
      assertFalse(lock.tryLock());
      assertFalse(lock.tryLock(-1, TimeUnit.DAYS));
      assertFalse(lock.tryLock(10, TimeUnit.MILLISECONDS));
      assertThrows(IllegalMonitorStateException.class, lock::unlock);
    });
    lock.unlock();
    assertEquals("held", state("lock"));
    lock.unlock();
    assertEquals("free", state("lock"));
    assertThrows(IllegalMonitorStateException.class, lock::lease);
  }

  @Test
  void lostLockCannotBeEnteredUntilItIsUnlocked() throws Exception {
    lock.lock();
    LeaseTesting.lose(leases, "lock");
    assertFalse(lock.tryLock());
    assertThrows(Lost.class, lock::lock);
    assertThrows(Lost.class, lock::unlock);
    assertTrue(lock.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
    lock.unlock();
  }

  @Test
  void secondTryAfterLossTakesNewTenureAndOuterUnlockStillReportsTheLoss() throws Exception {
    lock.lock();
    for (int losses = 0; losses < 2; losses++) {
      final long token = lock.lease().token();
      LeaseTesting.lose(leases, "lock");
      assertFalse(lock.tryLock());
      assertTrue(lock.tryLock());
      assertTrue(lock.lease().token() > token);
    }
    lock.unlock();
    assertEquals("free", state("lock"));
    lock.unlock();
    assertThrows(Lost.class, lock::unlock);
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void initiatorOfSpringIntegrationLeadsAgainAfterBreakAndAfterStall() throws Exception {
    var node = new LockRegistryLeaderInitiator(
        (LockRegistry<Lock>) key -> leases.lock(key.toString(), Duration.ofSeconds(4)));
    BlockingQueue<Object> events = new LinkedBlockingQueue<>();
    node.setApplicationEventPublisher(event -> events.add(event.getClass()));
    node.setHeartBeatMillis(50);
    node.start();
    closing(node::stop);
    assertEquals(OnGrantedEvent.class, events.poll(15, TimeUnit.SECONDS));
    sql("SELECT lease_break('leader')");
    assertEquals(OnRevokedEvent.class, events.poll(15, TimeUnit.SECONDS));
    assertEquals(OnGrantedEvent.class, events.poll(15, TimeUnit.SECONDS));
    Connection stall = lockTable();
    assertEquals(OnRevokedEvent.class, events.poll(15, TimeUnit.SECONDS));
    stall.rollback();
    assertEquals(OnGrantedEvent.class, events.poll(15, TimeUnit.SECONDS));
  }

  @Test
  void interruptEndsLockInterruptiblyButNotLock() throws Exception {
    final Lease other = leases.acquire("lock", TTL);
    interruptWhenQueued();
    assertThrows(InterruptedException.class, lock::lockInterruptibly);
    awaitWaiters(0);
    interruptWhenQueued().thenRunAsync(other::release);
    lock.lock();
    assertTrue(Thread.interrupted());
    lock.unlock();
  }

  @Test
  void registriesOfTwoNodesExcludeEachOther() throws Exception {
    var nodes = Stream.of(leases, named("other")).map(new LeaseBeans()::lockRegistry).toList();
    AtomicInteger count = new AtomicInteger();
    inThreads(8, thread -> nodes.get(thread % 2).executeLocked(17, () -> {
      int before = count.get();
      assertEquals("held", state("17"));
      count.set(before + 1);
    }));
    assertEquals(8, count.get());
  }
}

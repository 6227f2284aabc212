package pg_lease;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A lease as a reentrant {@link Lock}. Get one from {@link Leases#lock}. All locks with the same
 * name from the same Leases object act as one lock.
 *
 * <p>The lock belongs to a thread, so it does not exclude requests that share a thread. In reactive
 * code and coroutines, use {@link Leases#acquire(String, Duration)} instead.
 *
 * <p>The lease can be lost while you hold the lock. Your thread is not interrupted in that case, so
 * use {@link #lease} to check the lease or to fence your writes. After a loss, {@code lock} throws
 * {@link Lost} until the thread has unlocked. The first {@code tryLock} returns false, and later
 * ones try to acquire the lease again, as a leader election expects.
 *
 * <p>Database errors are thrown as an IllegalStateException.
 */
public final class LeaseLock implements Lock {
  private static final Map<List<Object>, Hold> HOLDS = new ConcurrentHashMap<>();

  private final Leases leases;
  private final String name;
  private final Leases.Options options;

  LeaseLock(Leases leases, String name, Leases.Options options) {
    this.leases = leases;
    this.name = Objects.requireNonNull(name);
    this.options = options;
  }

  /** Returns the lease, or throws IllegalMonitorStateException if this thread has not locked. */
  public Lease lease() {
    return hold().lease;
  }

  @Override
  public void lock() {
    Interruption.defer(() -> {
      lockInterruptibly();
      return null;
    });
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    Interruption.check();
    Hold hold = HOLDS.get(key());
    if (hold == null) {
      acquire(Leases.Options.FOREVER, null);
    } else {
      hold.lease.check();
      hold.count++;
    }
  }

  @Override
  public boolean tryLock() {
    return Interruption.defer(() -> tryLock(0, TimeUnit.SECONDS));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    Interruption.check();
    Duration wait = Duration.ofNanos(Math.max(unit.toNanos(time), 0));
    Hold hold = HOLDS.get(key());
    if (hold == null) {
      return acquire(wait, null);
    }
    if (!hold.lease.lost()) {
      hold.count++;
      return true;
    }
    if (!hold.isNotified) {
      hold.isNotified = true;
      hold.lease.stopRenewing(); // The thread may never unlock.
      return false;
    }
    hold.lease.end();
    return acquire(wait, hold.mergeEarlier());
  }

  /** Undoes one lock call. The last unlock releases the lease, and throws Lost after a loss. */
  @Override
  public void unlock() {
    Hold hold = hold();
    if (--hold.count == 0) {
      HOLDS.compute(key(), (_, last) -> last.earlier);
      hold.lease.close();
    }
  }

  /** Throws UnsupportedOperationException, because a signal would not reach other processes. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a lease does not support newCondition()");
  }

  private boolean acquire(Duration wait, Hold earlier) throws InterruptedException {
    Lease lease = leases.tryUnchecked(name, options.waitFor(wait), Acquisition.Caller.LOCK);
    if (lease != null) {
      HOLDS.put(key(), new Hold(lease, earlier));
    }
    return lease != null;
  }

  private List<Object> key() {
    return List.of(leases, name, Thread.currentThread());
  }

  private Hold hold() {
    Hold hold = HOLDS.get(key());
    if (hold == null) {
      throw new IllegalMonitorStateException("this thread has not locked \"" + name + "\"");
    }
    return hold;
  }

  /** One thread's hold on a lock. Only that thread uses it. */
  private static final class Hold {
    final Lease lease;
    Hold earlier; // This hold was lost, but has not been unlocked yet.
    long count = 1;
    boolean isNotified; // A tryLock has reported the loss.

    Hold(Lease lease, Hold earlier) {
      this.lease = lease;
      this.earlier = earlier;
    }

    /** Merges the earlier hold into this one, so that repeated losses use no more memory. */
    Hold mergeEarlier() {
      count += earlier == null ? 0 : earlier.count;
      earlier = null;
      return this;
    }
  }
}

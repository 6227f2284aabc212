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
 * A lease as a {@link Lock}, from {@link Leases#lock}. It is reentrant by thread. All locks of one
 * Leases object with the same name are the same lock.
 *
 * <p>The lock can be lost while it is held. The thread is not interrupted then: use {@link #lease}
 * to check or to fence. After a loss, {@code tryLock} returns false and {@code lock} throws
 * {@link Lost}, until the thread has unlocked. An error of the server is an IllegalStateException.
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

  /** Returns the lease. Throws IllegalMonitorStateException unless this thread has locked it. */
  public Lease lease() {
    return hold().lease;
  }

  @Override
  public void lock() {
    if (!enterDespiteInterrupts(Leases.Options.FOREVER)) {
      throw lease().loss(null);
    }
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    if (!enter(Leases.Options.FOREVER)) {
      throw lease().loss(null);
    }
  }

  @Override
  public boolean tryLock() {
    return enterDespiteInterrupts(Duration.ZERO);
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    return enter(Duration.ofNanos(Math.max(unit.toNanos(time), 0)));
  }

  /** Undoes one lock. The last call releases the lease, and throws Lost after a loss. */
  @Override
  public void unlock() {
    Hold hold = hold();
    if (--hold.count == 0) {
      HOLDS.remove(key());
      hold.lease.close();
    }
  }

  /** Throws UnsupportedOperationException, because a signal would not reach other processes. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a lease has no conditions");
  }

  private boolean enter(Duration wait) throws InterruptedException {
    Interruption.check();
    Hold hold = HOLDS.get(key());
    if (hold != null) {
      boolean isHeld = !hold.lease.lost();
      hold.count += isHeld ? 1 : 0;
      return isHeld;
    }
    Lease lease = leases.tryUnchecked(name, options.waitFor(wait));
    if (lease != null) {
      HOLDS.put(key(), new Hold(lease));
    }
    return lease != null;
  }

  private boolean enterDespiteInterrupts(Duration wait) {
    return Interruption.defer(() -> enter(wait));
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

  private static final class Hold {
    final Lease lease;
    long count = 1;

    Hold(Lease lease) {
      this.lease = lease;
    }
  }
}

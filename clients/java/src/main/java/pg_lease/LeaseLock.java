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
 * Leases object with the same name are the same lock. Requests that share a thread do not exclude
 * each other, so reactive code and coroutines have to use {@link Leases#acquire(String, Duration)}.
 *
 * <p>The lock can be lost while it is held. The thread is not interrupted then: use {@link #lease}
 * to check or to fence. After a loss, {@code lock} throws {@link Lost} until the thread has
 * unlocked. The first {@code tryLock} returns false, and later ones ask for a new tenure, as a
 * leader election expects. An error of the server is an IllegalStateException.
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
      hold.lease.stopRenewing(); // the thread may never unlock
      return false;
    }
    hold.lease.end();
    return acquire(wait, hold.mergeEarlier());
  }

  /** Undoes one lock. The last call releases the lease, and throws Lost after a loss. */
  @Override
  public void unlock() {
    Hold hold = hold();
    if (--hold.count == 0) {
      HOLDS.compute(key(), (key, last) -> last.earlier);
      hold.lease.close();
    }
  }

  /** Throws UnsupportedOperationException, because a signal would not reach other processes. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a lease has no conditions");
  }

  private boolean acquire(Duration wait, Hold earlier) throws InterruptedException {
    Lease lease = leases.tryUnchecked(name, options.waitFor(wait));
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

  private static final class Hold {
    final Lease lease;
    Hold earlier; // was lost, but not unlocked
    long count = 1;
    boolean isNotified; // of the loss, by tryLock

    Hold(Lease lease, Hold earlier) {
      this.lease = lease;
      this.earlier = earlier;
    }

    /** Lets a lost hold stand for the earlier one too, so that repeated losses need no memory. */
    Hold mergeEarlier() {
      count += earlier == null ? 0 : earlier.count;
      earlier = null;
      return this;
    }
  }
}

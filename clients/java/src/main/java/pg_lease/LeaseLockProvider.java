package pg_lease;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import pg_lease.Acquisition.Caller;

/**
 * A lock provider for ShedLock 4.9 or later. It renews the lease while the task runs, and
 * interrupts the task's thread if the lease is lost.
 *
 * <p>{@code lockAtMostFor} is the TTL: the lease expires this long after the process dies, but no
 * sooner than one second. {@code lockAtLeastFor} keeps other processes out for that long after the
 * acquisition, or after {@code extend}. Both count as ten years if they are longer.
 *
 * <p>Because of the renewals, a task that hangs blocks its job on all nodes indefinitely. To
 * prevent that, use {@link #expireAtLockAtMostFor}.
 *
 * <p>While the server grants no leases after a failover, {@code lock} sleeps, and so occupies its
 * scheduler thread. The task then runs unless anyone has acquired or released its lease in the
 * meantime. The delay is subtracted from {@code lockAtLeastFor}, down to five seconds.
 *
 * <p>If you call {@code lock} yourself, unlock in {@code finally}. Otherwise the lease is renewed
 * indefinitely, or with {@link #expireAtLockAtMostFor}, its expiry interrupts a later task.
 */
public final class LeaseLockProvider implements LockProvider {
  private static final ThreadLocal<Task> CURRENT = new ThreadLocal<>();

  private final Leases leases;
  private final boolean isRenewing;

  /** Creates a provider that acquires its leases through the given object. */
  public LeaseLockProvider(Leases leases) {
    this(leases, true);
  }

  private LeaseLockProvider(Leases leases, boolean isRenewing) {
    this.leases = leases;
    this.isRenewing = isRenewing;
  }

  /**
   * Returns a provider that does not renew, so that a lease expires after {@code lockAtMostFor}
   * unless the task extends its lock. The task is interrupted up to 2.5 seconds before the expiry.
   *
   * <p>The library still checks the lease at least every 10 seconds, and interrupts the task if it
   * is lost. A check that gets no response has no effect on the task.
   */
  public LeaseLockProvider expireAtLockAtMostFor() {
    return new LeaseLockProvider(leases, false);
  }

  /** Returns the lease of the task that runs in this thread, so that you can check or fence it. */
  public static Lease lease() {
    Task task = current();
    if (task == null) {
      throw new IllegalStateException("this thread has no lease: call lease() in the thread of"
          + " a task that LeaseLockProvider has locked");
    }
    return task.lease;
  }

  /** Skips tasks that have ended, because any thread may unlock them, in any order. */
  private static Task current() {
    Task task = CURRENT.get();
    while (task != null && task.handle == null) {
      task = task.outer;
    }
    return task;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration task) {
    Leases.Options options =
        new Leases.Options(ttl(task.getLockAtMostFor())).keep(capped(task.getLockAtLeastFor()));
    try {
      return Optional.ofNullable(leases.tryUnchecked(task.getName(), options, Caller.TASK))
          .map(lease -> new Task(lease).handle);
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
      return Optional.empty();
    }
  }

  private static Duration ttl(Duration lockAtMostFor) {
    return lockAtMostFor.compareTo(Timeouts.MIN_TTL) < 0 ? Timeouts.MIN_TTL : capped(lockAtMostFor);
  }

  /** ShedLock has no value for "forever", so applications write a century instead. */
  private static Duration capped(Duration time) {
    return time.compareTo(Timeouts.MAX_TTL) > 0 ? Timeouts.MAX_TTL : time;
  }

  private final class Task {
    private final Task outer = current(); // This is the enclosing task, or null.
    private final Lease lease;
    private final Interruption interruption;
    private volatile Handle handle = new Handle(); // Unlocking sets the handle to null.

    Task(Lease lease) {
      this.lease = lease;
      interruption = new Interruption(lease);
      CURRENT.set(this);
      if (!isRenewing) {
        lease.checkOnly();
      }
    }

    private final class Handle implements SimpleLock {
      /** Throws nothing after a loss, because that would hide an exception of the task. */
      @Override
      public void unlock() {
        checkValid();
        handle = null;
        interruption.end();
        CURRENT.set(current());
        lease.endBy(Clock.now() + Timeouts.UNLOCK_TIMEOUT);
      }

      /** After a loss, returns nothing and stays valid, because ShedLock then unlocks it. */
      @Override
      public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
        checkValid();
        if (lockAtLeastFor.isNegative()) {
          throw new IllegalArgumentException("lockAtLeastFor must not be negative");
        }
        if (!isRenewing && !lease.lost()) {
          lease.renewOnce(ttl(lockAtMostFor));
        }
        if (lease.lost()) {
          return Optional.empty();
        }
        // The server counts the option keep from the grant.
        lease.tenure.keep = lockAtLeastFor.isZero()
            ? null : capped(lockAtLeastFor.plusNanos(Clock.now() - lease.tenure.requestedAt));
        handle = new Handle();
        return Optional.of(handle);
      }

      private void checkValid() {
        if (handle != this) {
          throw new IllegalStateException(
              "lock \"" + lease.name() + "\" was already unlocked or extended:"
                  + " after extend(), use the lock that it returned");
        }
      }
    }
  }
}

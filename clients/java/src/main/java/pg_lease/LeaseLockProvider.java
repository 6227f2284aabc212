package pg_lease;

import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * Lets ShedLock 4.9 or later take leases. The lease is renewed while the task runs. If the lease is
 * lost, the thread of the task is interrupted.
 *
 * <p>{@code lockAtMostFor} is the time after which the lease expires if the process dies, at least
 * one second. {@code lockAtLeastFor} keeps other processes out for that time after the grant, or
 * after {@code extend}. A task that hangs blocks its job on all nodes without end, unless the
 * provider comes from {@link #expireAtLockAtMostFor}.
 */
public final class LeaseLockProvider implements LockProvider {
  private static final ThreadLocal<Task> CURRENT = new ThreadLocal<>();
  private static final Duration MIN_TTL = Duration.ofSeconds(1);

  private final Leases leases;
  private final boolean isRenewing;

  /** Takes the leases from that object. */
  public LeaseLockProvider(Leases leases) {
    this(leases, true);
  }

  private LeaseLockProvider(Leases leases, boolean isRenewing) {
    this.leases = leases;
    this.isRenewing = isRenewing;
  }

  /**
   * Returns a provider whose leases end at {@code lockAtMostFor}, unless the task extends its lock.
   * The task is interrupted up to 2.5 seconds earlier.
   */
  public LeaseLockProvider expireAtLockAtMostFor() {
    return new LeaseLockProvider(leases, false);
  }

  /** Returns the lease of the task that this thread runs, for example to call its fence. */
  public static Lease lease() {
    Task task = current();
    if (task == null) {
      throw new IllegalStateException("this thread runs no task with a lease");
    }
    return task.lease;
  }

  /** Skips tasks that have ended. Any thread may unlock them, in any order. */
  private static Task current() {
    Task task = CURRENT.get();
    while (task != null && task.handle == null) {
      task = task.outer;
    }
    return task;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration task) {
    Leases.Options options = new Leases.Options(ttl(task.getLockAtMostFor()));
    if (!task.getLockAtLeastFor().isZero()) {
      options = options.keep(task.getLockAtLeastFor());
    }
    long requestedAt = Clock.now();
    try {
      return Optional.ofNullable(leases.tryUnchecked(task.getName(), options))
          .map(lease -> new Task(lease, requestedAt).handle);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      return Optional.empty();
    }
  }

  private static Duration ttl(Duration lockAtMostFor) {
    return lockAtMostFor.compareTo(MIN_TTL) < 0 ? MIN_TTL : lockAtMostFor;
  }

  private final class Task {
    private final Task outer = current(); // has called this one
    private final Lease lease;
    private final long requestedAt; // before the grant
    private final Interruption interruption;
    private volatile Handle handle = new Handle(); // null after the unlock

    Task(Lease lease, long requestedAt) {
      this.lease = lease;
      this.requestedAt = requestedAt;
      interruption = new Interruption(lease);
      CURRENT.set(this);
      if (!isRenewing) {
        lease.stopRenewing();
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
        // The server counts from the grant.
        lease.keep(lockAtLeastFor.isZero() ? null : lockAtLeastFor.plusNanos(Clock.now() - requestedAt));
        handle = new Handle();
        return Optional.of(handle);
      }

      private void checkValid() {
        if (handle != this) {
          throw new IllegalStateException(
              "lock \"" + lease.name() + "\" was already unlocked or extended");
        }
      }
    }
  }
}

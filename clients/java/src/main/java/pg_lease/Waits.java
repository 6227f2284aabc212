package pg_lease;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * The queues of threads that wait for leases. Only the first thread for each name asks the server.
 * It needs a slot to block on the server, and polls without one. The name that has waited
 * longest gets the next free slot. Behind a pooler and with the hosted script, threads that can
 * keep a place ask for no slot, unless the application has set a limit.
 *
 * <p>Without a limit from the application or its pool, there are four slots. The thread that takes
 * the last one adds another, as long as the server has spare connections.
 *
 * <p>The waiting threads call it. Its lock protects the queues and the slots, and is not held while
 * a thread waits.
 */
final class Waits {
  private static final int MIN_SLOTS = 4;

  final boolean hasExplicitLimit; // The application has set the option waits.
  volatile boolean isClosed;

  private final Supplier<Integer> limit; // The supplier returns null if there is no limit.

  // These fields are guarded by this object.
  private final Map<List<String>, Set<Position>> queues = new HashMap<>();
  private final Set<Position> polling = new LinkedHashSet<>();
  private int usedSlots;
  private int autoSlots = MIN_SLOTS; // This is the number of slots if there is no limit.
  private int slotsAtShortage = Integer.MAX_VALUE;
  private long shortageAt = Clock.now();

  Waits(Integer explicitLimit, Supplier<Integer> defaultLimit) {
    hasExplicitLimit = explicitLimit != null;
    limit = hasExplicitLimit ? () -> explicitLimit : defaultLimit;
  }

  synchronized Position join(List<String> names) {
    Set<Position> queue = queues.computeIfAbsent(names, _ -> new LinkedHashSet<>());
    Position position = new Position(names);
    position.isFirst = queue.isEmpty();
    queue.add(position);
    return position;
  }

  /** Returns whether the thread has a slot. If not, it is queued for the next free one. */
  synchronized boolean requestSlot(Position position) {
    if (!position.hasSlot) {
      polling.add(position);
      assignSlot();
    }
    return position.hasSlot;
  }

  /** Returns whether a thread that has just got its connection should call setHasSpare(). */
  synchronized boolean needsSpareCheck() {
    return usedSlots >= MIN_SLOTS && limit.get() == null;
  }

  /** Adjusts the slots to whether the server can spare a connection for another name. */
  synchronized void setHasSpare(boolean hasSpare) {
    autoSlots = Math.max(hasSpare ? usedSlots + 1 : usedSlots - 1, MIN_SLOTS);
    assignSlot();
  }

  private void assignSlot() {
    if (!polling.isEmpty() && usedSlots < Objects.requireNonNullElse(limit.get(), autoSlots)
        && usedSlots < slotsAtShortage
            + (Clock.now() - shortageAt) / Timeouts.SLOT_RECOVERY_INTERVAL) {
      Position oldest = polling.iterator().next();
      polling.remove(oldest);
      oldest.hasSlot = true;
      usedSlots++;
    }
  }

  /** Removes the thread's slot for a while, because there is no connection for it. */
  synchronized void revokeSlot(Position position) {
    if (position.hasSlot) {
      position.hasSlot = false;
      slotsAtShortage = --usedSlots;
      shortageAt = Clock.now();
    }
  }

  synchronized void leave(Position position) {
    polling.remove(position);
    if (position.hasSlot) {
      autoSlots = Math.max(Math.min(autoSlots, usedSlots), MIN_SLOTS);
      usedSlots--;
      assignSlot();
    }
    Set<Position> queue = queues.get(position.names);
    queue.remove(position);
    if (queue.isEmpty()) {
      queues.remove(position.names);
    } else if (position.isFirst) {
      Position next = queue.iterator().next();
      next.isFirst = true;
      next.wake();
    }
  }

  /** Waits for a condition, and returns false at the deadline. Throws like checkOpen(). */
  boolean await(BooleanSupplier condition, long until) throws InterruptedException {
    while (true) {
      checkOpen();
      long left = until - Clock.now();
      boolean isTrue = condition.getAsBoolean();
      if (isTrue || left <= 0) {
        return isTrue;
      }
      LockSupport.parkNanos(this, Math.min(left, Timeouts.MAX_SLEEP));
    }
  }

  /**
   * Delays a job or a schedule until that time. Throws like checkOpen(), and also once the JVM
   * shuts down, because Spring would wait for the delay, and then kill the job that others skip.
   */
  void sleep(long until) throws InterruptedException {
    Position position = join(List.of()); // This queue belongs to no lease, but close() wakes it.
    try {
      if (await(Exit::hasBegun, until)) {
        throw new IllegalStateException("the delayed job does not start: the JVM is shutting down");
      }
    } finally {
      leave(position);
    }
  }

  /** Throws if this thread is interrupted, or if the Leases object is closed. */
  void checkOpen() throws InterruptedException {
    Interruption.check();
    if (isClosed) {
      throw new IllegalStateException("the Leases object is closed");
    }
  }

  /** Wakes all waiters, which then throw. */
  synchronized void close() {
    isClosed = true;
    queues.values().forEach(queue -> queue.forEach(Position::wake));
  }

  /** The position of a thread in a queue. */
  static final class Position {
    volatile boolean isFirst;

    private final Thread thread = Thread.currentThread();
    private final List<String> names;
    private boolean hasSlot;

    private Position(List<String> names) {
      this.names = names;
    }

    /** Makes the thread check the condition that it is waiting for. */
    void wake() {
      LockSupport.unpark(thread);
    }
  }
}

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
 * The queues of the threads that wait for leases. Only the first thread for a name asks the server.
 * It needs a seat to wait in the server's queue. The oldest name gets the next free seat.
 *
 * <p>Without a limit from the application or its pool, there are four seats. The thread that takes
 * the last seat adds one, while the server has room.
 */
final class Waits {
  private static final int MIN_SLOTS = 4; // seats, without a limit

  private final Supplier<Integer> limit; // gives null if there is none

  // Guarded by this object
  private final Map<List<String>, Set<Position>> queues = new HashMap<>();
  private final Set<Position> polling = new LinkedHashSet<>();
  private int usedSlots;
  private int autoSlots = MIN_SLOTS; // the seats, without a limit
  private boolean hasWarnedOfPolling;
  private boolean isServerFull;
  private int slotsAtShortage = Integer.MAX_VALUE;
  private long shortageAt = Clock.now();

  private volatile boolean isClosed;

  Waits(Supplier<Integer> limit) {
    this.limit = limit;
  }

  synchronized Position join(List<String> names) {
    Set<Position> queue = queues.computeIfAbsent(names, key -> new LinkedHashSet<>());
    Position position = new Position(names);
    position.isFirst = queue.isEmpty();
    queue.add(position);
    return position;
  }

  /** Returns whether the thread has a seat. If not, it gets one when its turn comes. */
  synchronized boolean requestSlot(Position position) {
    if (!position.hasSlot) {
      polling.add(position);
      assignSlot();
    }
    if (!position.hasSlot && isServerFull && usedSlots >= autoSlots && !hasWarnedOfPolling) {
      hasWarnedOfPolling = true;
      Log.warn("further awaited names are polled, and have no place in the server's queue,"
          + " because connections are scarce: LeaseSettings.waits() sets how many get one", null);
    }
    return position.hasSlot;
  }

  /** Returns whether the thread that has just got its connection has to call noteRoom(). */
  synchronized boolean needsSpareCheck() {
    return usedSlots >= MIN_SLOTS && limit.get() == null;
  }

  /** Notes whether the server can spare a connection for another name. */
  synchronized void setHasSpare(boolean hasSpare) {
    isServerFull = !hasSpare;
    autoSlots = Math.max(hasSpare ? usedSlots + 1 : usedSlots - 1, MIN_SLOTS);
    assignSlot();
  }

  private void assignSlot() {
    if (!polling.isEmpty() && usedSlots < Objects.requireNonNullElse(limit.get(), autoSlots)
        && usedSlots < slotsAtShortage + (Clock.now() - shortageAt) / Timeouts.SLOT_RECOVERY_INTERVAL) {
      Position oldest = polling.iterator().next();
      polling.remove(oldest);
      oldest.hasSlot = true;
      usedSlots++;
    }
  }

  /** Takes the thread's seat away for a while, because there is no connection for it. */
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

  /** Waits for a condition. Returns false at that time. Fails when the object is closed. */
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

  /** Fails if this thread is interrupted, or if the object is closed. */
  void checkOpen() throws InterruptedException {
    Interruption.check();
    if (isClosed) {
      throw new IllegalStateException("the Leases object is closed");
    }
  }

  boolean isClosed() {
    return isClosed;
  }

  /** Ends all waits. */
  synchronized void close() {
    isClosed = true;
    queues.values().forEach(queue -> queue.forEach(Position::wake));
  }

  /** The place of a thread in a queue. */
  static final class Position {
    volatile boolean isFirst;

    private final Thread thread = Thread.currentThread();
    private final List<String> names;
    private boolean hasSlot;

    private Position(List<String> names) {
      this.names = names;
    }

    /** Lets the thread look at the condition that it waits for. */
    void wake() {
      LockSupport.unpark(thread);
    }
  }
}

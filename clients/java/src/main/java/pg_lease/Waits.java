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
  private static final int LEAST = 4; // seats, without a limit

  private final Supplier<Integer> limit; // gives null if there is none

  // Guarded by this object
  private final Map<List<String>, Set<Place>> queues = new HashMap<>();
  private final Set<Place> standing = new LinkedHashSet<>();
  private int seated;
  private int room = LEAST; // the seats, without a limit
  private boolean hasToldOfPolls;
  private boolean isServerFull;
  private int seatsAtShortage = Integer.MAX_VALUE;
  private long shortageAt = Clock.now();

  private volatile boolean isClosed;

  Waits(Supplier<Integer> limit) {
    this.limit = limit;
  }

  synchronized Place join(List<String> names) {
    Set<Place> queue = queues.computeIfAbsent(names, key -> new LinkedHashSet<>());
    Place place = new Place(names);
    place.isFirst = queue.isEmpty();
    queue.add(place);
    return place;
  }

  /** Returns whether the thread has a seat. If not, it gets one when its turn comes. */
  synchronized boolean seat(Place place) {
    if (!place.isSeated) {
      standing.add(place);
      giveSeat();
    }
    if (!place.isSeated && isServerFull && seated >= room && !hasToldOfPolls) {
      hasToldOfPolls = true;
      Log.warn("further awaited names are polled, and have no place in the server's queue,"
          + " because connections are scarce: LeaseSettings.waits() sets how many get one", null);
    }
    return place.isSeated;
  }

  /** Returns whether the thread that has just got its connection has to call noteRoom(). */
  synchronized boolean needsRoom() {
    return seated >= LEAST && limit.get() == null;
  }

  /** Notes whether the server can spare a connection for another name. */
  synchronized void noteRoom(boolean hasRoom) {
    isServerFull = !hasRoom;
    room = Math.max(hasRoom ? seated + 1 : seated - 1, LEAST);
    giveSeat();
  }

  private void giveSeat() {
    if (!standing.isEmpty() && seated < Objects.requireNonNullElse(limit.get(), room)
        && seated < seatsAtShortage + (Clock.now() - shortageAt) / Timeouts.SLOT_RECOVERY_INTERVAL) {
      Place oldest = standing.iterator().next();
      standing.remove(oldest);
      oldest.isSeated = true;
      seated++;
    }
  }

  /** Takes the thread's seat away for a while, because there is no connection for it. */
  synchronized void unseat(Place place) {
    if (place.isSeated) {
      place.isSeated = false;
      seatsAtShortage = --seated;
      shortageAt = Clock.now();
    }
  }

  synchronized void leave(Place place) {
    standing.remove(place);
    if (place.isSeated) {
      room = Math.max(Math.min(room, seated), LEAST);
      seated--;
      giveSeat();
    }
    Set<Place> queue = queues.get(place.names);
    queue.remove(place);
    if (queue.isEmpty()) {
      queues.remove(place.names);
    } else if (place.isFirst) {
      Place next = queue.iterator().next();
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
    queues.values().forEach(queue -> queue.forEach(Place::wake));
  }

  /** The place of a thread in a queue. */
  static final class Place {
    volatile boolean isFirst;

    private final Thread thread = Thread.currentThread();
    private final List<String> names;
    private boolean isSeated;

    private Place(List<String> names) {
      this.names = names;
    }

    /** Lets the thread look at the condition that it waits for. */
    void wake() {
      LockSupport.unpark(thread);
    }
  }
}

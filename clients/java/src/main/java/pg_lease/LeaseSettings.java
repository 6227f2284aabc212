package pg_lease;

import java.util.function.Consumer;

/** How many connections a Leases object may use beside the one that renews, and its events. */
public final class LeaseSettings {
  final int connections;
  final Integer waits; // null: the source decides
  final Consumer<LeaseEvent> listener;

  /**
   * Allows four connections for tries and releases, and four for waits. More names get one while
   * the server is less than half full, unless there is a pooler or a CONNECTION LIMIT. With
   * HikariCP, waits use two connections less than the pool has, but at least one.
   */
  public LeaseSettings() {
    this(4, null, null);
  }

  private LeaseSettings(int connections, Integer waits, Consumer<LeaseEvent> listener) {
    if (connections < 1) {
      throw new IllegalArgumentException("connections must be at least 1");
    }
    if (waits != null && waits < 0) {
      throw new IllegalArgumentException("waits must not be negative");
    }
    this.connections = connections;
    this.waits = waits;
    this.listener = listener;
  }

  /** Returns a copy with at most that many connections for tries and releases. */
  public LeaseSettings connections(int count) {
    return new LeaseSettings(count, waits, listener);
  }

  /**
   * Returns a copy with at most that many connections for waits. Further names are tried every
   * 0.1 s. They have no place in the server's queue, so a hand-over does not see them.
   */
  public LeaseSettings waits(int count) {
    return new LeaseSettings(connections, count, listener);
  }

  /**
   * Returns a copy that reports each grant, renewal, release and loss to a function. One thread of
   * the library calls it. A slow function delays no lease, but the library then drops events.
   */
  public LeaseSettings onEvent(Consumer<LeaseEvent> function) {
    return new LeaseSettings(connections, waits, function);
  }
}

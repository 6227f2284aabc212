package pg_lease;

import java.util.function.Consumer;

/**
 * Optional settings for {@link Leases}: how many connections it may use in addition to the one for
 * renewals, and where it reports events. Settings are immutable, so each method returns a copy.
 */
public final class LeaseSettings {
  final int connections;
  final Integer waits; // If waits is null, the size of the pool decides.
  final Consumer<LeaseEvent> listener;

  /**
   * Creates the default settings: four connections for attempts and releases, and four for waiters.
   * Additional waiters get a connection while the server is less than half full, unless there is a
   * CONNECTION LIMIT. With HikariCP or DBCP, the limit for waiters is the pool's size minus two,
   * but at least one. Behind a pooler such as PgBouncer, and with the hosted script, all waiters
   * poll instead.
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

  /** Sets the maximum number of connections for attempts and releases. */
  public LeaseSettings connections(int count) {
    return new LeaseSettings(count, waits, listener);
  }

  /**
   * Sets the maximum number of connections for waiters. Waiters beyond this limit poll. Leave this
   * unset behind a pooler, because it makes that many waiters occupy its server connections, and
   * with the hosted script, which can grant a lease to a blocked waiter that has died.
   */
  public LeaseSettings waits(int count) {
    return new LeaseSettings(connections, count, listener);
  }

  /**
   * Sets a function that is called for each grant, renewal, release and loss, for example to update
   * metrics. It runs on one background thread. A slow function never delays a lease, but it can
   * cause events to be dropped.
   */
  public LeaseSettings onEvent(Consumer<LeaseEvent> function) {
    return new LeaseSettings(connections, waits, function);
  }
}

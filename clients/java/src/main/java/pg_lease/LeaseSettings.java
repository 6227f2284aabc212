package pg_lease;

/** How many connections a Leases object may use, beside the one that renews. */
public final class LeaseSettings {
  final int connections;
  final Integer waits; // null: the source decides

  /**
   * Allows four connections for tries and releases, and one for each awaited name. Waits leave two
   * connections of a HikariCP pool to the work and the renewals, but may always use one.
   */
  public LeaseSettings() {
    this(4, null);
  }

  private LeaseSettings(int connections, Integer waits) {
    if (connections < 1) {
      throw new IllegalArgumentException("connections must be at least 1");
    }
    if (waits != null && waits < 0) {
      throw new IllegalArgumentException("waits must not be negative");
    }
    this.connections = connections;
    this.waits = waits;
  }

  /** Returns a copy with at most that many connections for tries and releases. */
  public LeaseSettings connections(int count) {
    return new LeaseSettings(count, waits);
  }

  /**
   * Returns a copy with at most that many connections for waits. Further names are tried every
   * 0.1 s. They have no place in the server's queue, so a hand-over does not see them.
   */
  public LeaseSettings waits(int count) {
    return new LeaseSettings(connections, count);
  }
}

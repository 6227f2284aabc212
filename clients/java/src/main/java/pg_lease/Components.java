package pg_lease;

/**
 * The components that acquire, renew and release the leases of one database user.
 *
 * <p>Only the role that acquired a lease can renew it, so a lease keeps its Components when the
 * application's pool switches to another user.
 */
final class Components {
  final Connections connections;
  final Calls calls;
  final Batches batches;
  final Renewer renewer;
  final Releases releases = new Releases();

  private Components(Source source, int maxConnections) {
    connections = new Connections(source, maxConnections);
    calls = new Calls(connections, maxConnections);
    batches = new Batches(connections, calls, maxConnections);
    renewer = new Renewer(connections);
  }

  /**
   * Gives each new call the Components of the source's current user. The first call creates them,
   * because a pool may get its settings after the Leases object exists.
   *
   * <p>Any thread may call it. Its lock protects isClosed and the replacement of latest.
   */
  static final class Provider {
    private final Source source;
    private final int maxConnections;
    private volatile Components latest;
    private boolean isClosed;

    Provider(Source source, int maxConnections) {
      this.source = source;
      this.maxConnections = maxConnections;
    }

    Components current() {
      Components seen = latest;
      return seen == null || seen.connections.isOutdated() ? replace(seen) : seen;
    }

    /** Returns the latest Components, and creates no others from now on. */
    Components close() {
      current();
      synchronized (this) {
        isClosed = true;
        return latest;
      }
    }

    private synchronized Components replace(Components outdated) {
      if (latest == outdated && !isClosed) {
        latest = new Components(source, maxConnections);
      }
      return latest;
    }
  }
}

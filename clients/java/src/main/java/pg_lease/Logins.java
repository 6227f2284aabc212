package pg_lease;

/** Gives each new call the Login of the source's current user. */
final class Logins {
  private final Source source;
  private final int connections;
  private volatile Login latest; // from the first call on: the pool may get its settings late
  private boolean isClosed;

  Logins(Source source, int connections) {
    this.source = source;
    this.connections = connections;
  }

  Login current() {
    Login login = latest;
    return login == null || login.connections.isOutdated() ? replace(login) : login;
  }

  /** Returns the last Login. No other follows it. */
  Login close() {
    current();
    synchronized (this) {
      isClosed = true;
      return latest;
    }
  }

  private synchronized Login replace(Login outdated) {
    if (latest == outdated && !isClosed) {
      latest = new Login(source, connections);
    }
    return latest;
  }
}

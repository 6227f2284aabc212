package pg_lease;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Properties;

/**
 * What the application has passed for connecting: a URL, a function, or a {@link Pool}. Several
 * background threads may call it concurrently, and block while they connect.
 */
abstract class Source {
  final Object identity; // Sources with an equal identity can share their idle connections.
  final Policy policy;
  volatile boolean isBorrowing; // As far as is known, connections come from a pool.
  volatile boolean hasConnected;

  private volatile Boolean hasSeveralHosts; // This is null until the first call has asked for it.

  Source(Object identity, Policy policy, boolean isBorrowing) {
    this.identity = identity;
    this.policy = policy;
    this.isBorrowing = isBorrowing;
  }

  /** Connects or borrows, and passes this timeout to the driver where possible. */
  abstract Session connect(Preference preference, int seconds) throws SQLException;

  /**
   * Opens a connection that no call needs, so a failure does not affect the policy. Call it only if
   * the source has provided an own connection. Returns null if its way of connecting is unknown.
   */
  Session connectSpare(int seconds) throws SQLException {
    return connect(Preference.OWN, seconds);
  }

  /** Returns the application's connectTimeout for the driver, in seconds, or 0. */
  int connectTimeout() {
    return 0;
  }

  /** Returns how many hosts the driver may try for an own connection, or 1 if that is unknown. */
  int hosts() {
    return 1;
  }

  final boolean hasSeveralHosts() {
    if (hasSeveralHosts == null) {
      hasSeveralHosts = hosts() > 1;
    }
    return hasSeveralHosts;
  }

  /**
   * Returns the session, which may be null. If the driver has fallen back to a standby among
   * several hosts, this closes the session and fails instead.
   */
  final Session unlessStandby(Session session, int seconds) throws SQLException {
    if (session == null || !hasSeveralHosts()) {
      return session;
    }
    try {
      if (session.isTrue(Clock.now() + seconds * Timeouts.SECOND, Sql.IS_WRITABLE)) {
        return session;
      }
      throw new SQLException(
          "only a standby accepts connections: the primary is down or has none free", "25006");
    } catch (SQLException error) {
      session.isUnusable = true;
      session.disconnect();
      throw Errors.forCaller(error);
    }
  }

  /** Returns a borrowed connection that has just responded, or null if the pool has none free. */
  Session borrowIfFree() {
    return null;
  }

  /** Returns the user of the next connection, or null if it is unknown. */
  Object user() {
    return null;
  }

  /** Returns the default limit on waiters with a connection, or null if there is none. */
  Integer defaultWaits() {
    return null;
  }

  /** Returns the likely reason why a call has got no connection. */
  String shortage() {
    return isBorrowing
        ? "the pool has no free connection, or cannot connect; pass a URL or a plain"
            + " HikariDataSource to give the library its own connections"
        : "all are in use (raise the option \"connections\"), or the server is unresponsive"
            + " (raise connectTimeout to allow more time)";
  }

  /** Wraps a connection of unknown origin. It counts as borrowed unless it is the driver's own. */
  final Session adopt(Connection db) throws SQLException {
    Session session = Session.of(db, true);
    isBorrowing = session.isBorrowed;
    return session;
  }

  static Source of(Leases.Connector connector) {
    return new Source(connector, new Policy(null), true) {
      @Override
      Session connect(Preference preference, int seconds) throws SQLException {
        return adopt(connector.connect());
      }
    };
  }

  static Source of(String url, String user, String password) {
    Driver driver;
    try {
      driver = DriverManager.getDriver(url);
    } catch (SQLException error) { // The message omits the URL, which may contain a password.
      throw new IllegalArgumentException("no driver for the URL: it must have the form"
          + " jdbc:postgresql://host/database, and pgjdbc must be on the class path", error);
    }
    return new Source(Arrays.asList(url, user, password), new Policy(null), false) {
      @Override
      int connectTimeout() {
        return DriverSettings.connectTimeout(url, new Properties());
      }

      @Override
      int hosts() {
        return DriverSettings.hosts(url, new Properties());
      }

      @Override
      Session connect(Preference preference, int seconds) throws SQLException {
        Properties settings = DriverSettings.of(url, new Properties(), user, password, seconds);
        Connection db = HostList.connect(url, settings, hosts -> driver.connect(hosts, settings));
        return unlessStandby(Session.of(db, false), seconds);
      }
    };
  }

  /** Which connection a caller wants, if the source can both connect and borrow. */
  enum Preference {
    /** The policy decides. */
    DEFAULT,
    /** A waiter wants an own connection, because the limit is known to have a slot for it. */
    OWN,
    /** A renewal takes whichever comes first, because the pool's connections may all hang. */
    FASTEST
  }
}

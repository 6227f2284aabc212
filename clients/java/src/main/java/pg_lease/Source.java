package pg_lease;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Properties;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** What the application has passed to get connections from. */
abstract class Source {
  private static final Pattern CONNECT_TIMEOUT = Pattern.compile("[?&]connectTimeout=([^&]*)");

  final Object identity; // equal for sources with the same connections
  final Policy policy;
  volatile boolean isBorrowing; // from a pool, for all that is known
  volatile boolean hasConnected; // at least once

  Source(Object identity, Policy policy, boolean isBorrowing) {
    this.identity = identity;
    this.policy = policy;
    this.isBorrowing = isBorrowing;
  }

  /** Connects, if possible within that time. */
  abstract Session connect(int seconds) throws SQLException;

  /** Connects as above, but prefers a login to a loan. */
  Session connectPreferringOwn(int seconds) throws SQLException {
    return connect(seconds);
  }

  /** Connects as above, but does not lose the renewal's time to a pool whose connections hang. */
  Session connectForRenewal(int seconds) throws SQLException {
    return connect(seconds);
  }

  /** Returns the application's connectTimeout for the driver, in seconds, or 0. */
  int connectTimeout() {
    return 0;
  }

  /**
   * Finds out whether the CONNECTION LIMIT is tight by now. After an error, the last result stays.
   *
   * @param free null: a connection is borrowed for the count
   */
  void checkLimit(Session free) {
  }

  /** Returns a borrowed connection that has just responded, or null if the pool has none free. */
  Session borrowIfFree() {
    return null;
  }

  /** Returns the user of the next connection, or null if the source does not tell. */
  Object user() {
    return null;
  }

  /** Returns how many connections may wait, or null if the source sets no limit. */
  Integer defaultWaits() {
    return null;
  }

  /** Returns why a call may have got no connection. */
  String shortage() {
    return isBorrowing
        ? "the application's pool has none free, or cannot connect. With a URL or a plain"
            + " HikariDataSource, Leases needs no connection of the pool"
        : "the server does not answer, or other calls occupy all connections."
            + " The driver's setting connectTimeout gives a login more time";
  }

  /** Takes a connection of unknown origin. A wrapper around the driver's is taken for a pool's. */
  final Session adopt(Connection db) throws SQLException {
    Session session = Session.of(db, true);
    isBorrowing = session.isBorrowed;
    return session;
  }

  static Source of(Leases.Connector connector) {
    return new Source(connector, new Policy(null), true) {
      @Override
      Session connect(int seconds) throws SQLException {
        return adopt(connector.connect());
      }
    };
  }

  static Source of(String url, String user, String password) {
    Driver driver;
    try {
      driver = DriverManager.getDriver(url);
    } catch (SQLException error) { // The message leaves out the URL, which may have a password.
      throw new IllegalArgumentException("no driver for the URL: it must have the form"
          + " jdbc:postgresql://host/database, and pgjdbc must be on the class path", error);
    }
    return new Source(Arrays.asList(url, user, password), new Policy(null), false) {
      @Override
      int connectTimeout() {
        return connectTimeoutOf(url, new Properties());
      }

      @Override
      Session connect(int seconds) throws SQLException {
        Properties settings = settings(new Properties(), user, password, seconds);
        return Session.of(driver.connect(url, settings), false);
      }
    };
  }

  /** Returns the setting connectTimeout, or 0. The driver reports a value that is no number. */
  static int connectTimeoutOf(String url, Properties given) {
    Matcher inUrl = CONNECT_TIMEOUT.matcher(url);
    String value = inUrl.find() ? inUrl.group(1) : String.valueOf(given.get("connectTimeout"));
    return value.matches("\\d{1,6}") ? Integer.parseInt(value) : 0;
  }

  /** Returns the settings of the driver. Those of the application and of its URL win. */
  static Properties settings(Properties given, String user, String password, int seconds) {
    Properties settings = new Properties();
    settings.setProperty("ApplicationName", "pg_lease");
    settings.setProperty("assumeMinServerVersion", "9.0"); // sends no SET, for a pooler
    settings.setProperty("cancelSignalTimeout", "30"); // pgbouncer must be the first to give up
    settings.setProperty("connectTimeout", String.valueOf(seconds));
    settings.setProperty("socketTimeout", String.valueOf(seconds)); // until it is connected
    settings.setProperty("sslResponseTimeout", String.valueOf(1000 * seconds));
    settings.setProperty("tcpKeepAlive", "true");
    settings.putAll(given);
    if (user != null) {
      settings.setProperty("user", user);
    }
    if (password != null) {
      settings.setProperty("password", password);
    }
    return settings;
  }
}

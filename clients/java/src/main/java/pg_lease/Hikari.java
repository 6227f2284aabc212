package pg_lease;

import static pg_lease.Getters.get;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;
import java.util.Properties;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** Reads the settings and the state of a HikariDataSource, and connects in the same way. */
record Hikari(DataSource pool) {
  private static final String POOL = "com.zaxxer.hikari.HikariDataSource";
  private static final String DRIVER = "com.zaxxer.hikari.util.DriverDataSource";

  /** Returns null for any other class. A subclass might choose the database or the password. */
  static Hikari of(Object pool) {
    return pool.getClass().getName().equals(POOL) ? new Hikari((DataSource) pool) : null;
  }

  int size() {
    return (Integer) get(pool, "getMaximumPoolSize");
  }

  boolean isFull() {
    return count("getActiveConnections") >= size();
  }

  /** Returns how many more connections the pool may open. */
  int unopened() {
    return Math.max(size() - count("getTotalConnections"), 0);
  }

  boolean isEmpty() {
    return count("getTotalConnections") == 0;
  }

  boolean hasIdleConnection() {
    return count("getIdleConnections") > 0;
  }

  boolean isAwaited() {
    return count("getThreadsAwaitingConnection") > 0;
  }

  private int count(String getter) {
    Object running = get(pool, "getHikariPoolMXBean");
    return running != null && get(running, getter) instanceof Integer count ? count : 0;
  }

  /** Borrows a connection. The pool's validation can make this outlast the deadline. */
  Connection borrow(long until) throws SQLException, ReflectiveOperationException {
    Object running = get(pool, "getHikariPoolMXBean");
    if (running == null) {
      return pool.getConnection(); // This starts the pool.
    }
    return (Connection) running.getClass().getMethod("getConnection", long.class)
        .invoke(running, Math.max(until - Clock.now(), 0) / Timeouts.MILLISECOND);
  }

  /** Opens an own connection. Returns null if the pool's way of connecting is unknown. */
  Session openSession(int seconds) throws SQLException {
    Connection db = connect(seconds);
    if (db == null) {
      return null;
    }
    try (Statement statement = db.createStatement()) {
      if (get(pool, "getSchema") instanceof String schema) {
        db.setSchema(schema);
      }
      if (get(pool, "getConnectionInitSql") instanceof String sql) {
        statement.execute(sql);
      }
    } catch (SQLException | RuntimeException error) {
      db.close();
      throw error;
    }
    Session session = Session.of(db, get(pool, "getDataSource") != null);
    if (get(pool, "getMaxLifetime") instanceof Long lifetime && lifetime > 0) {
      session.retireAt = Clock.now() + Math.min(lifetime, Integer.MAX_VALUE) * Timeouts.MILLISECOND;
    }
    return session;
  }

  /** Connects as HikariCP does, with its current password. Returns null if that is unknown. */
  private Connection connect(int seconds) throws SQLException {
    Object credentials = credentials();
    if (credentials == null) {
      return null;
    }
    String user = (String) get(credentials, "getUsername");
    String password = (String) get(credentials, "getPassword");
    DataSource inner = (DataSource) get(pool, "getDataSource");
    if (inner == null && get(pool, "getDataSourceClassName") != null) {
      if (!pool.isWrapperFor(PGSimpleDataSource.class)) {
        // The pool uses another class, or has not started yet.
        return null;
      }
      inner = pool.unwrap(PGSimpleDataSource.class);
    }
    if (inner != null) {
      return HostList.connect(inner,
          source -> user == null ? source.getConnection() : source.getConnection(user, password));
    }
    if (!(get(pool, "getJdbcUrl") instanceof String url)) {
      return null;
    }
    Properties given = (Properties) get(pool, "getDataSourceProperties");
    Properties settings = DriverSettings.of(url, given, user, password, seconds);
    return HostList.connect(url, settings, hosts -> {
      DataSource driver = driverOf(hosts, settings);
      return driver == null ? null : driver.getConnection();
    });
  }

  /**
   * Returns HikariCP's wrapper around the driver, or null. Its versions differ in whether they pass
   * on a property that is not a String, such as true for "ssl", which the driver would ignore.
   */
  private DataSource driverOf(String url, Properties settings) {
    try {
      return (DataSource) Class.forName(DRIVER, true, pool.getClass().getClassLoader())
          .getConstructor(String.class, String.class, Properties.class, String.class, String.class)
          .newInstance(url, get(pool, "getDriverClassName"), settings, null, null);
    } catch (ReflectiveOperationException absent) {
      return null;
    }
  }

  /** Returns the object that has the user and the password, which depends on the version. */
  private Object credentials() {
    Object provider = get(pool, "getCredentialsProvider");
    return provider != null ? get(provider, "getCredentials")
        : Objects.requireNonNullElse(get(pool, "getCredentials"), pool);
  }
}

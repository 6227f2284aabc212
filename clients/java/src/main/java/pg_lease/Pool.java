package pg_lease;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/**
 * A data source of the application. HikariCP gives its settings, so that a full pool delays
 * nothing. Other data sources lend connections. So does HikariCP if the server refuses a new one.
 *
 * <p>Reflection calls the public getters, because the library depends on no pool.
 */
final class Pool extends Source {
  // A subclass or another proxy may choose the database or the password itself.
  private static final String HIKARI = "com.zaxxer.hikari.HikariDataSource";
  private static final String HIKARI_DRIVER = "com.zaxxer.hikari.util.DriverDataSource";
  private static final Set<String> PLAIN_PROXIES = Set.of(
      "org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy",
      "org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy");
  private static final String SPRING =
      "org.springframework.transaction.support.TransactionSynchronizationManager";
  private static final long REFUSAL_TIME = 5 * Times.SECOND; // until the next login

  private final DataSource source;
  private final Log.Topic refusals = new Log.Topic();
  private volatile long borrowsUntil = Long.MIN_VALUE;
  private volatile String refusal; // of the last login, or null

  Pool(DataSource source) {
    super(source, false);
    this.source = source;
  }

  @Override
  Session connect(int seconds) throws SQLException {
    Object pool = source;
    while (PLAIN_PROXIES.contains(pool.getClass().getName())) {
      pool = get(pool, "getTargetDataSource");
    }
    if (pool.getClass().getName().equals(HIKARI) && Clock.now() >= borrowsUntil) {
      Session own = connectLike((DataSource) pool, seconds);
      if (own != null) {
        return own;
      }
    }
    isBorrowing = !(source instanceof PGSimpleDataSource);
    return adopt(source.getConnection());
  }

  /** Returns null if the library has to borrow. */
  private Session connectLike(DataSource pool, int seconds) throws SQLException {
    Connection db;
    refusal = null;
    try {
      db = logIn(pool, seconds);
    } catch (SQLException error) {
      if (!Errors.isRefusal(error)) {
        isBorrowing = false;
        throw error;
      }
      borrowsUntil = Clock.now() + REFUSAL_TIME;
      refusal = "a connection of the library's own failed: " + Errors.oneLine(error);
      refusals.warn("borrowing from the pool, because " + refusal, null);
      return null;
    }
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
    isBorrowing = session.isBorrowed;
    if (get(pool, "getMaxLifetime") instanceof Long lifetime && lifetime > 0) {
      session.retireAt = Clock.now() + Math.min(lifetime, Integer.MAX_VALUE) * Times.MILLISECOND;
    }
    return session;
  }

  /** Connects as HikariCP does, with its current password. Returns null if that is unknown. */
  private static Connection logIn(DataSource pool, int seconds) throws SQLException {
    Object login = credentials(pool);
    if (login == null) {
      return null;
    }
    String user = (String) get(login, "getUsername");
    String password = (String) get(login, "getPassword");
    DataSource inner = (DataSource) get(pool, "getDataSource");
    if (inner == null && get(pool, "getDataSourceClassName") != null) {
      if (!pool.isWrapperFor(PGSimpleDataSource.class)) { // another class, or no start so far
        return null;
      }
      inner = pool.unwrap(PGSimpleDataSource.class);
    }
    if (inner != null) {
      return user == null ? inner.getConnection() : inner.getConnection(user, password);
    }
    if (!(get(pool, "getJdbcUrl") instanceof String url)) {
      return null;
    }
    Properties given = (Properties) get(pool, "getDataSourceProperties");
    DataSource driver = driverOf(pool, url, settings(given, user, password, seconds));
    return driver == null ? null : driver.getConnection();
  }

  /**
   * Returns HikariCP's own way to the driver, or null. Its versions differ in whether a property
   * counts that is no String, such as true for "ssl". The driver would ignore that property.
   */
  private static DataSource driverOf(DataSource pool, String url, Properties settings) {
    try {
      return (DataSource) Class.forName(HIKARI_DRIVER, true, pool.getClass().getClassLoader())
          .getConstructor(String.class, String.class, Properties.class, String.class, String.class)
          .newInstance(url, get(pool, "getDriverClassName"), settings, null, null);
    } catch (ReflectiveOperationException absent) {
      return null;
    }
  }

  /** Returns an object with the user and the password. Older versions have fewer places for it. */
  private static Object credentials(DataSource pool) {
    Object provider = get(pool, "getCredentialsProvider");
    return provider != null ? get(provider, "getCredentials")
        : Objects.requireNonNullElse(get(pool, "getCredentials"), pool);
  }

  /** Two less than HikariCP's size, also behind a proxy of Spring. */
  @Override
  int usualWaits() {
    for (Object pool = source; pool != null; pool = get(pool, "getTargetDataSource")) {
      if (get(pool, "getMaximumPoolSize") instanceof Integer size && size > 0) {
        return Math.max(size - 2, 1);
      }
    }
    return super.usualWaits();
  }

  @Override
  String shortage() {
    String why = refusal;
    return why == null ? super.shortage() : "the application's pool has none free, and " + why;
  }

  /** Returns whether Spring has bound a transaction to this thread. */
  static boolean isInSpringTransaction() {
    try {
      return (Boolean) Class.forName(SPRING, true, Thread.currentThread().getContextClassLoader())
          .getMethod("isActualTransactionActive").invoke(null);
    } catch (ReflectiveOperationException absent) {
      return false;
    }
  }

  /** Calls a getter. Returns null if the object has none of that name, or if it fails. */
  private static Object get(Object object, String getter) {
    try {
      Method method = object.getClass().getMethod(getter);
      method.trySetAccessible(); // its class may be private
      return method.invoke(object);
    } catch (ReflectiveOperationException absent) {
      return null;
    }
  }
}

package pg_lease;

import static pg_lease.Getters.get;

import java.lang.reflect.Method;
import java.sql.SQLException;
import java.util.Collections;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/**
 * The application's data source. With HikariCP, the library connects with the pool's settings, so
 * that a full pool delays nothing, and borrows only when the {@link Policy} says so, or when
 * connecting fails or is slow. With any other data source, it always borrows.
 *
 * <p>Invariant: while the policy prefers the pool, the library takes no connection slot that the
 * pool is about to use. It connects only if the pool is full or slow, or for a waiter if the
 * CONNECTION LIMIT has spare slots in addition to the whole pool.
 *
 * <p>Several background threads may call it concurrently, and block while they connect.
 */
final class Pool extends Source {
  // Another proxy may choose the database or the password itself.
  private static final Set<String> PLAIN_PROXIES = Set.of(
      "org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy",
      "org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy");
  private static final String SPRING =
      "org.springframework.transaction.support.TransactionSynchronizationManager";
  private static final String ROUTER =
      "org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource";
  // An application may create a Leases object for each request.
  private static final Set<Object> REPORTED_ROUTERS =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  private final DataSource source;
  private volatile Target target; // The target is looked up again for each new connection.
  private volatile long suspectUntil = Long.MIN_VALUE;

  Pool(DataSource source) {
    super(source, new Policy(source), false);
    this.source = source;
    findTarget();
    warnIfRouter(target.object);
  }

  /**
   * Logs in the caller's thread. A thread that was started for the log would later borrow
   * connections, with the InheritableThreadLocals of this caller instead of those of a job.
   */
  private static void warnIfRouter(Object pool) {
    for (Class<?> type = pool.getClass(); type != null; type = type.getSuperclass()) {
      if (type.getName().equals(ROUTER) && REPORTED_ROUTERS.add(pool)) {
        Log.warnInThisThread("the data source " + pool.getClass().getName() + " is a router, and"
            + " the library's threads may get another database from it than yours, so a job can be"
            + " skipped or run twice: create a Leases object for each database, from its own pool",
            null);
      }
    }
  }

  /** Looks up the pool behind the proxies, and passes it to the policy. */
  private void findTarget() {
    target = Target.of(source);
    policy.hikari = target.hikari;
  }

  @Override
  Session connect(Preference preference, int seconds) throws SQLException {
    if (preference == Preference.FASTEST) {
      // The renewal may get a connection that was borrowed for another call, so all are suspect.
      suspectUntil = Clock.now() + seconds * Timeouts.SECOND;
    }
    findTarget(); // A proxy may have switched to another pool.
    Hikari pool = target.hikari;
    Session session = null;
    if (pool != null) {
      session = preference == Preference.FASTEST
          ? connectForRenewal(pool, seconds) : borrowOrConnect(pool, preference, seconds);
    }
    if (session == null) { // The library waits for the pool, as the application would.
      isBorrowing = !(source instanceof PGSimpleDataSource);
      session = askSource(seconds);
      return pool == null ? session : checkIfSuspect(session);
    }
    isBorrowing = session.isBorrowed;
    return session;
  }

  @Override
  Session connectSpare(int seconds) throws SQLException {
    findTarget();
    Hikari pool = target.hikari;
    return pool == null ? askSource(seconds) : unlessStandby(pool.openSession(seconds), seconds);
  }

  private Session askSource(int seconds) throws SQLException {
    return unlessStandby(adopt(HostList.connect(source, DataSource::getConnection)), seconds);
  }

  /**
   * Gives a preferred pool only a head start, because after a failover all its connections may hang
   * while new ones work. Returns null if the library has to wait for the pool.
   */
  private Session connectForRenewal(Hikari pool, int seconds) throws SQLException {
    boolean shouldBorrow = policy.shouldBorrow(pool, Preference.FASTEST);
    long until = Clock.now() + Timeouts.POOL_HEAD_START;
    Session session = shouldBorrow ? borrow(pool, until, null) : null;
    if (session == null) {
      CompletableFuture<Session> connecting = Background.start(() -> connectOwn(pool, seconds));
      session = awaitOrBorrow(pool, connecting, seconds, Preference.FASTEST);
    }
    if (session != null && shouldBorrow) {
      session.isReplaceable = !session.isBorrowed;
    }
    return session;
  }

  /** Follows the policy. Returns null if the library has to wait for the pool. */
  private Session borrowOrConnect(Hikari pool, Preference preference, int seconds)
      throws SQLException {
    CompletableFuture<Session> connecting = null;
    while (connecting == null) {
      if (policy.shouldBorrow(pool, preference)) {
        isBorrowing = true;
        Session borrowed = borrow(pool, policy.borrowDeadline(), null);
        if (borrowed != null) {
          return borrowed;
        }
      }
      connecting = policy.startConnecting(() -> connectOwn(pool, seconds));
    }
    return awaitOrBorrow(pool, connecting, seconds, preference);
  }

  /** Waits for an own connection, but borrows if it is slow, fails, or is under a tight limit. */
  private Session awaitOrBorrow(Hikari pool, CompletableFuture<Session> connecting, int seconds,
      Preference preference) throws SQLException {
    boolean isSlow = !Background.endsBy(connecting, Clock.now() + Timeouts.FALLBACK_TIMEOUT);
    if ((isSlow || connecting.isCompletedExceptionally()) && !pool.isEmpty()) {
      long timeout = isSlow ? seconds * Timeouts.SECOND : Timeouts.FALLBACK_TIMEOUT;
      Session borrowed = borrow(pool, Clock.now() + timeout, connecting);
      if (borrowed != null) {
        policy.handleFallback(isSlow);
        discard(connecting);
        return borrowed;
      }
    }
    Session own = await(connecting);
    if (own == null || preference != Preference.DEFAULT || !policy.isSlotNeededBy(pool)) {
      return own;
    }
    // The limit is tight, so the new connection is exchanged for a borrowed one. It is closed
    // first, because the pool may need its slot to connect.
    own.disconnect();
    Session borrowed = borrow(pool, Clock.now() + Timeouts.FALLBACK_TIMEOUT, null);
    return borrowed != null ? borrowed : await(Background.start(() -> connectOwn(pool, seconds)));
  }

  /** Opens an own connection. Returns null if the pool's way of connecting is unknown. */
  private Session connectOwn(Hikari pool, int seconds) throws SQLException {
    Session session = null;
    try {
      session = unlessStandby(pool.openSession(seconds), seconds);
      if (session != null) {
        policy.handleConnected(session, pool, Clock.now() + seconds * Timeouts.SECOND);
      }
      return session;
    } catch (SQLException error) {
      if (session != null) {
        session.disconnect();
      }
      SQLException cause = Errors.forCaller(error);
      if (Errors.isRefusal(cause)) {
        policy.handleRefusal(cause);
      }
      throw cause;
    }
  }

  /** Returns null if the server has refused, or if the pool's way of connecting is unknown. */
  private Session await(CompletableFuture<Session> connecting) throws SQLException {
    try {
      return connecting.join();
    } catch (CompletionException failure) {
      Throwable error = failure.getCause();
      if (Errors.isRefusal(error)) {
        return null;
      }
      isBorrowing = false;
      throw error instanceof SQLException sqlError
          ? sqlError : new SQLException(error.getMessage(), "08006", error);
    }
  }

  /**
   * Borrows a connection, or returns null if the pool provides none by the deadline.
   *
   * @param connecting an own connection that ends the wait if it arrives first, or null
   */
  private Session borrow(Hikari pool, long until, CompletableFuture<Session> connecting) {
    CompletableFuture<Session> borrowed = Background.start(() -> unlessStandby(
        checkIfSuspect(Session.of(pool.borrow(until), true)), Timeouts.CONNECT_TIMEOUT_SECONDS));
    CompletableFuture<Void> decided = new CompletableFuture<>();
    borrowed.whenComplete((_, _) -> decided.complete(null));
    if (connecting != null) {
      connecting.thenRun(() -> decided.complete(null));
    }
    Background.endsBy(decided, until);
    Session session = borrowed.exceptionally(_ -> null).getNow(null);
    if (session == null) {
      discard(borrowed);
    }
    return session;
  }

  /** HikariCP does not validate a connection that was in use a moment ago. */
  private Session checkIfSuspect(Session borrowed) throws SQLException {
    return Clock.now() < suspectUntil ? check(borrowed) : borrowed;
  }

  /** Returns the session once it has responded, or closes it after an error. */
  private static Session check(Session borrowed) throws SQLException {
    try {
      borrowed.lookUp(Clock.now() + Timeouts.STATEMENT_TIMEOUT, Sql.BACKEND_PID);
      return borrowed;
    } catch (SQLException error) {
      borrowed.disconnect();
      throw error;
    }
  }

  private static void discard(CompletableFuture<Session> opening) {
    opening.thenAccept(session -> {
      if (session != null) {
        session.disconnect();
      }
    });
  }

  @Override
  int connectTimeout() {
    Object pool = target.object;
    Object inner = Objects.requireNonNullElse(get(pool, "getDataSource"), pool);
    if (inner instanceof PGSimpleDataSource simple) {
      return simple.getConnectTimeout();
    }
    return get(pool, "getDataSourceProperties") instanceof Properties given
        ? DriverSettings.connectTimeout(String.valueOf(get(pool, "getJdbcUrl")), given) : 0;
  }

  @Override
  int hosts() {
    Object pool = target.object;
    Object inner = Objects.requireNonNullElse(get(pool, "getDataSource"), pool);
    if (inner instanceof PGSimpleDataSource simple) {
      return simple.getServerNames().length;
    }
    return target.hikari != null && get(pool, "getDataSourceProperties") instanceof Properties given
        ? DriverSettings.hosts(String.valueOf(get(pool, "getJdbcUrl")), given) : 1;
  }

  @Override
  Session borrowIfFree() {
    Hikari pool = target.hikari;
    Session borrowed = pool == null || pool.isFull()
        ? null : borrow(pool, Clock.now() + Timeouts.FALLBACK_TIMEOUT, null);
    try {
      return borrowed == null ? null : check(borrowed);
    } catch (SQLException unresponsive) {
      return null;
    }
  }

  @Override
  Object user() {
    Target pool = target;
    return Getters.call(pool.object, pool.userGetter);
  }

  /** Returns the size of HikariCP or DBCP minus two, even behind one of Spring's proxies. */
  @Override
  Integer defaultWaits() {
    Target pool = target;
    return Getters.call(pool.object, pool.sizeGetter) instanceof Integer size && size > 0
        ? Integer.valueOf(Math.max(size - 2, 1)) : null;
  }

  @Override
  String shortage() {
    String reason = policy.refusal();
    return reason == null
        ? super.shortage()
        : "the pool has no free connection, and " + reason + "; fix that, or enlarge the pool";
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

  /**
   * The pool behind Spring's proxies. Its getters are looked up once, because calls use them often,
   * and are null if the pool lacks them.
   *
   * @param hikari null unless the library can connect as this pool does
   */
  private record Target(Object object, Method userGetter, Method sizeGetter, Hikari hikari) {
    static Target of(DataSource source) {
      Object pool = source;
      boolean isPlain = true;
      while (get(pool, "getTargetDataSource") instanceof DataSource inner && inner != pool) {
        isPlain = isPlain && PLAIN_PROXIES.contains(pool.getClass().getName());
        pool = inner;
      }
      Method size = Getters.find(pool, "getMaximumPoolSize");
      return new Target(pool, Getters.find(pool, "getUsername"),
          size == null ? Getters.find(pool, "getMaxTotal") : size,
          isPlain ? Hikari.of(pool) : null);
    }
  }
}

package pg_lease;

import static pg_lease.Getters.get;

import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/**
 * A data source of the application. HikariCP gives its settings, so that a full pool delays
 * nothing. Other data sources lend connections.
 *
 * <p>Invariant: where connections are scarce, the library logs in beside HikariCP only if the pool
 * is full or slow. So it takes no connection that the pool is about to open.
 */
final class Pool extends Source {
  private static final String SPRING =
      "org.springframework.transaction.support.TransactionSynchronizationManager";
  private static final long SLOW = Times.SECOND; // for a login or a loan; then the other is tried

  private final DataSource source;
  private final Scarcity scarcity;
  private volatile Hikari hikari; // as of the last connection; null for another pool

  Pool(DataSource source) {
    super(source, false);
    this.source = source;
    scarcity = Scarcity.of(source);
    hikari = Hikari.behind(source);
  }

  @Override
  Session connect(int seconds) throws SQLException {
    Hikari pool = Hikari.behind(source); // a proxy may have a new target
    hikari = pool;
    Session session = pool != null && pool.isPlain ? borrowOrLogIn(pool, seconds) : null;
    if (session == null) {
      isBorrowing = !(source instanceof PGSimpleDataSource);
      return adopt(source.getConnection());
    }
    isBorrowing = session.isBorrowed;
    return session;
  }

  /** Returns null if the library has to wait for the pool. */
  private Session borrowOrLogIn(Hikari pool, int seconds) throws SQLException {
    Session loan = null;
    if (Clock.now() < scarcity.nextLogin || isScarce() && !pool.isFull()) {
      isBorrowing = true;
      loan = borrow(pool, Math.max(scarcity.nextLogin, Clock.now() + SLOW), null);
    }
    if (loan != null) {
      return loan;
    }
    boolean wasScarce = isScarce();
    CompletableFuture<Session> login = Background.start(() -> logIn(pool, seconds));
    boolean isSlow = !Background.endsBy(login, Clock.now() + SLOW);
    if (isSlow || login.isCompletedExceptionally()) {
      loan = pool.isEmpty() ? null
          : borrow(pool, Clock.now() + (isSlow ? seconds * Times.SECOND : SLOW), login);
      if (loan != null) {
        scarcity.noteTrouble(isSlow);
      }
    } else if (!wasScarce && isScarce() && !pool.isFull()) { // this login has found the limit
      loan = borrow(pool, Clock.now() + SLOW, null);
    }
    if (loan != null) {
      discard(login);
      return loan;
    }
    return await(login);
  }

  /** Returns null if the way to connect is unknown. */
  private Session logIn(Hikari pool, int seconds) throws SQLException {
    Session session = null;
    try {
      session = pool.logIn(seconds);
      if (session != null) {
        // Also shows whether a pooler that has accepted the login has a session for it.
        long until = Clock.now() + seconds * Times.SECOND;
        scarcity.noteLogin(session.confirms(until, Statements.IS_LIMITED));
      }
      return session;
    } catch (SQLException error) {
      if (session != null) {
        session.disconnect();
      }
      SQLException cause = Errors.forCaller(error);
      if (Errors.isRefusal(cause)) {
        scarcity.noteRefusal(cause);
      }
      throw cause;
    }
  }

  /** Returns null if the server has refused the login, or if the way to connect is unknown. */
  private Session await(CompletableFuture<Session> login) throws SQLException {
    try {
      return login.join();
    } catch (CompletionException failure) {
      Throwable error = failure.getCause();
      if (Errors.isRefusal(error)) {
        return null;
      }
      isBorrowing = false;
      throw error instanceof SQLException known
          ? known : new SQLException(error.getMessage(), "08006", error);
    }
  }

  /**
   * Returns null if the pool lends no connection by that time.
   *
   * @param login ends the wait if it succeeds; may be null
   */
  private static Session borrow(Hikari pool, long until, CompletableFuture<Session> login) {
    CompletableFuture<Session> loan = Background.start(() -> Session.of(pool.lend(until), true));
    CompletableFuture<Void> decided = new CompletableFuture<>();
    loan.whenComplete((session, error) -> decided.complete(null));
    if (login != null) {
      login.thenRun(() -> decided.complete(null));
    }
    Background.endsBy(decided, until);
    Session session = loan.exceptionally(error -> null).getNow(null);
    if (session == null) {
      discard(loan);
    }
    return session;
  }

  private static void discard(CompletableFuture<Session> opening) {
    opening.thenAccept(session -> {
      if (session != null) {
        session.disconnect();
      }
    });
  }

  /** The only connection of a pool is left to the work. */
  @Override
  boolean isScarce() {
    Hikari pool = hikari;
    return scarcity.isScarce() && pool != null && pool.size() > 1;
  }

  @Override
  boolean isAwaited() {
    Hikari pool = hikari;
    return pool != null && pool.isAwaited();
  }

  @Override
  boolean wantsLoanBack() {
    Hikari pool = hikari;
    return isScarce() && scarcity.mayHaveRoom() && pool.isAwaited() && pool.isFull();
  }

  @Override
  Object user() {
    Hikari pool = hikari;
    return pool == null ? null : pool.user();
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
    String why = scarcity.refusal;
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
}

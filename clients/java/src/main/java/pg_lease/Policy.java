package pg_lease;

import java.sql.SQLException;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;

/**
 * Decides between an own connection and one that is borrowed from HikariCP. {@link Pool} and
 * {@link Connections} act on these decisions. The first matching row applies:
 *
 * <ol>
 *   <li>A URL or a connect function gives own connections, and a pool whose settings the library
 *       cannot read gives borrowed ones. There is nothing to decide, so each decision is false.
 *   <li>If connecting was refused or slow in the last few seconds, borrow.
 *   <li>If the pool has only one connection, or all its connections are in use, connect.
 *   <li>If connecting failed or was slow in the last minute, borrow.
 *   <li>If the CONNECTION LIMIT is tight, borrow. It is tight if less than half of it would be free
 *       with this pool fully connected.
 *   <li>Otherwise connect, and borrow only if that fails or is slow.
 * </ol>
 *
 * <p>Any thread may call it. Only {@link #startConnecting} and the methods with a session block.
 */
final class Policy {
  private static final Map<DataSource, History> HISTORIES = new WeakHashMap<>();

  /** The pool as of the last connection, or null unless the library can read its settings. */
  volatile Hikari hikari;

  private final History history;

  /** Creates the policy for a data source, which is null for a URL or a connect function. */
  Policy(DataSource source) {
    synchronized (HISTORIES) {
      history = HISTORIES.computeIfAbsent(source, _ -> new History());
    }
  }

  /** Returns whether the next connection should be borrowed, by the list above. */
  boolean shouldBorrow(Hikari pool, Source.Preference preference) {
    return Clock.now() < history.refusalWindowEnd
        || preference != Source.Preference.OWN && prefersPool() && !pool.isFull();
  }

  /** Returns until when to wait for the pool, before the library connects after all. */
  long borrowDeadline() {
    return Math.max(history.refusalWindowEnd, Clock.now() + Timeouts.FALLBACK_TIMEOUT);
  }

  /** Returns whether an own connection could use up a slot that the application needs. */
  boolean prefersPool() {
    // Every call passes through here, so the clock is read only if there is a pool to prefer.
    return hikari != null
        && (history.hasFailedRecently() || history.isLimitTight) && canSharePool();
  }

  /** Returns whether the pool may still open connections under a tight limit. */
  boolean isSlotNeededBy(Hikari pool) {
    return history.isLimitTight && canSharePool() && pool.unopened() > 0;
  }

  /** Returns whether a CONNECTION LIMIT applies, so that it has to be checked regularly. */
  boolean hasLimit() {
    return history.limit != null && canSharePool();
  }

  /** Returns whether the pool is preferred, or may have been when a connection was borrowed. */
  boolean mayPreferPool() {
    return prefersPool() || hasLimit();
  }

  /** The only connection of a pool is left to the application. */
  private boolean canSharePool() {
    Hikari pool = hikari;
    return pool != null && pool.size() > 1;
  }

  /**
   * Returns whether another waiter should connect although the pool is preferred. Waiters leave one
   * of the pool's connections to the library's calls, and one to the application.
   */
  boolean shouldConnectForWaiter(int borrowed, int own) {
    Hikari pool = hikari;
    Integer limit = history.limit;
    return prefersPool() && pool != null && borrowed >= pool.size() - 2
        && limit != null && limit > pool.size() + own && !history.hasFailedRecently();
  }

  /** Returns whether a borrowed connection should replace this one, because the limit is tight. */
  boolean shouldReplaceOwn(Session own) {
    Hikari pool = hikari;
    return own.isReplaceable && history.isLimitTight && canSharePool()
        && pool != null && !pool.isFull();
  }

  /** Returns whether an own connection should replace a borrowed one that the application needs. */
  boolean shouldReplaceBorrowed() {
    Hikari pool = hikari;
    return pool != null && mayPreferPool() && pool.isAwaited() && pool.isFull()
        && Clock.now() >= Math.max(history.refusalWindowEnd, history.keepBorrowedUntil);
  }

  /** Returns whether threads are known to be waiting for the pool. */
  boolean isPoolAwaited() {
    Hikari pool = hikari;
    return pool != null && pool.isAwaited();
  }

  /** Returns why the server has refused the last own connection, or null if it has not. */
  String refusal() {
    return history.refusal;
  }

  /**
   * Starts to connect in the background. While the server might refuse, an attempt first waits for
   * the previous one, up to the fallback timeout.
   *
   * @return null after such a wait, because the previous result may change the caller's choice
   */
  CompletableFuture<Session> startConnecting(Callable<Session> connect) {
    CompletableFuture<Void> previous;
    long until;
    synchronized (history) {
      previous = history.attempt;
      until = history.attemptDeadline;
      if (history.hasConnected && history.limit == null && !history.hasFailedRecently()
          || previous.isDone() || Clock.now() >= until) {
        CompletableFuture<Session> connecting = Background.start(connect);
        history.attempt = connecting.handle((_, _) -> null);
        history.attemptDeadline = Clock.now() + Timeouts.FALLBACK_TIMEOUT;
        return connecting;
      }
    }
    Background.endsBy(previous, until);
    return null;
  }

  /** Returns whether the caller should check the limit, because no other has just done so. */
  boolean claimLimitCheck() {
    synchronized (history) {
      boolean isDue = Clock.now() >= history.nextLimitCheck;
      if (isDue) {
        history.nextLimitCheck = Clock.now() + Timeouts.MIN_LIMIT_CHECK_INTERVAL;
      }
      return isDue;
    }
  }

  /** Reads the CONNECTION LIMIT, and compares it with the open connections of all processes. */
  void checkLimit(Session session, Hikari pool, long until) throws SQLException {
    Integer limit = (Integer) session.lookUp(until, Sql.CONNECTION_LIMIT);
    history.isLimitTight = limit != null
        && !(session.lookUp(until, Sql.FREE_SLOTS, 50) instanceof Long belowHalf
            && belowHalf >= pool.unopened());
    history.limit = limit;
  }

  /** Checks the limit on a new connection, which also shows that a pooler has a backend for it. */
  void handleConnected(Session own, Hikari pool, long until) throws SQLException {
    checkLimit(own, pool, until);
    history.hasConnected = true;
    history.refusal = null;
    own.isReplaceable = history.limit != null && !history.isLimitTight;
  }

  /** Remembers that the pool has provided a connection when connecting failed or was slow. */
  void handleFallback(boolean wasSlow) {
    history.connectFailureWindowEnd = Clock.now() + Timeouts.CONNECT_FAILURE_WINDOW;
    if (wasSlow) { // Further slow attempts would pile up.
      history.refusalWindowEnd = Clock.now() + Timeouts.REFUSAL_WINDOW;
    }
  }

  /** Remembers and logs that the server has refused an own connection. */
  void handleRefusal(SQLException error) {
    history.refusalWindowEnd = Clock.now() + Timeouts.REFUSAL_WINDOW;
    history.connectFailureWindowEnd = Clock.now() + Timeouts.CONNECT_FAILURE_WINDOW;
    history.keepBorrowedUntil = history.connectFailureWindowEnd;
    String reason = "the library could not open its own connection: " + Errors.oneLine(error);
    history.refusal = reason;
    history.refusals.warn("borrowing from the pool, because " + reason, null);
  }

  /**
   * What the library has learned about connecting next to one pool. All Leases objects of the pool
   * share it, so that an object per request does not retry a refused connection. Its lock protects
   * the fields that are not volatile.
   */
  private static final class History {
    final Log.Topic refusals = new Log.Topic();
    volatile Integer limit; // The lower limit of role and database applies, if any.
    volatile boolean isLimitTight;
    volatile boolean hasConnected;
    volatile String refusal;
    volatile long refusalWindowEnd = Long.MIN_VALUE;
    volatile long connectFailureWindowEnd = Long.MIN_VALUE;
    // After a refusal, no own connection replaces a borrowed one before this time.
    volatile long keepBorrowedUntil = Long.MIN_VALUE;
    CompletableFuture<Void> attempt = CompletableFuture.completedFuture(null);
    long attemptDeadline;
    long nextLimitCheck = Long.MIN_VALUE;

    boolean hasFailedRecently() {
      return Clock.now() < connectFailureWindowEnd;
    }
  }
}

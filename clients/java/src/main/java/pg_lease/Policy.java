package pg_lease;

import java.sql.SQLException;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;

/**
 * What the library's own logins have shown about the room beside a pool. All Leases objects of the
 * pool share it, so that an object for each request does not repeat a refused login.
 *
 * <p>Connections are scarce for a minute after a failed or slow login, and under a tight CONNECTION
 * LIMIT: one of which less than half would be free with this pool fully connected.
 */
final class Policy {
  private static final Map<DataSource, Policy> BY_POOL = new WeakHashMap<>();

  volatile long nextLogin = Long.MIN_VALUE;
  volatile String refusal; // of the last login, or null

  private final Log.Topic refusals = new Log.Topic();
  private volatile Integer limit; // the CONNECTION LIMIT of the role or the database, or null
  private volatile boolean isLimitTight; // at the last count
  private volatile boolean isKnown; // a login has succeeded
  private volatile long scarceUntil = Long.MIN_VALUE;
  private volatile long refusedUntil = Long.MIN_VALUE;

  // Guarded by this object
  private CompletableFuture<Void> turn = CompletableFuture.completedFuture(null); // of a login
  private long turnEnds;
  private long nextRecount = Long.MIN_VALUE;

  private Policy() {
  }

  static synchronized Policy of(DataSource pool) {
    return BY_POOL.computeIfAbsent(pool, key -> new Policy());
  }

  boolean hasLimit() {
    return limit != null;
  }

  boolean isLimitTight() {
    return isLimitTight;
  }

  boolean isScarce() {
    return isLimitTight || Clock.now() < scarceUntil;
  }

  /** Returns whether there is a limit above that number, and logins have had no trouble. */
  boolean hasLimitAbove(int connections) {
    Integer installation = limit;
    return installation != null && installation > connections && Clock.now() >= scarceUntil;
  }

  /** Returns whether a login is worth trying although the library has a connection. */
  boolean mayHaveRoom() {
    return Clock.now() >= Math.max(nextLogin, refusedUntil);
  }

  /**
   * Starts a login. Where it may be refused, one login goes at a time, for a second at most.
   *
   * @return null after a wait for another login, whose outcome may change the caller's choice
   */
  CompletableFuture<Session> startInTurn(Callable<Session> logIn) {
    CompletableFuture<Void> other;
    long until;
    synchronized (this) {
      other = turn;
      until = turnEnds;
      if (isKnown && !hasLimit() && !isScarce() || other.isDone() || Clock.now() >= until) {
        CompletableFuture<Session> components = Background.start(logIn);
        turn = components.handle((session, error) -> null);
        turnEnds = Clock.now() + Timeouts.FALLBACK_TIMEOUT;
        return components;
      }
    }
    Background.endsBy(other, until);
    return null;
  }

  /** Returns whether the caller should count, because no other object has just done so. */
  synchronized boolean claimRecount() {
    long now = Clock.now();
    boolean isDue = now >= nextRecount;
    if (isDue) {
      nextRecount = now + Timeouts.MIN_LIMIT_CHECK_INTERVAL;
    }
    return isDue;
  }

  /** Reads the CONNECTION LIMIT, and counts the open connections of all processes against it. */
  void count(Session session, Hikari pool, long until) throws SQLException {
    Integer found = (Integer) session.lookUp(until, Statements.CONNECTION_LIMIT);
    isLimitTight =
        found != null && !session.hasRow(until, Statements.IS_LIMIT_GENEROUS, pool.unopened());
    limit = found;
  }

  void noteLogin() {
    isKnown = true;
    refusal = null;
  }

  /** Notes a login that has failed or is slow, while the pool has served. */
  void noteTrouble(boolean isSlow) {
    long now = Clock.now();
    scarceUntil = now + Timeouts.CONNECT_FAILURE_WINDOW;
    if (isSlow) { // more of them would pile up
      nextLogin = now + Timeouts.RECONNECT_DELAY;
    }
  }

  void noteRefusal(SQLException error) {
    long now = Clock.now();
    nextLogin = now + Timeouts.RECONNECT_DELAY;
    scarceUntil = now + Timeouts.CONNECT_FAILURE_WINDOW;
    refusedUntil = now + Timeouts.CONNECT_FAILURE_WINDOW;
    String why = "a connection of the library's own failed: " + Errors.oneLine(error);
    refusal = why;
    refusals.warn("borrowing from the pool, because " + why, null);
  }
}

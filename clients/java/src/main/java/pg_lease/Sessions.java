package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import pg_lease.Session.Unconnected;

/**
 * Opens the sessions of a Leases object, and keeps the idle ones unless they belong to a pool.
 *
 * <p>While a lease is held, one session is the reserve for the renewals: at first the session that
 * got the grant. The last release uses it, too. So a full pool or server costs no lease.
 */
final class Sessions {
  static final long CONNECT_TIME = 30 * Times.SECOND; // for a data source without a limit
  static final long URGENT_TIME = 200 * Times.MILLISECOND; // until a release may use the reserve
  private static final long IDLE_TIME = 60 * Times.SECOND;

  volatile boolean hasConnected; // at least once
  volatile Statements statements; // null: the next call looks for the functions

  private final AtomicInteger awaited = new AtomicInteger(); // new connections
  private final Source source;
  private final boolean mayBePool;
  private final Queue<CompletableFuture<Session>> unclaimed = new ConcurrentLinkedQueue<>();

  // Guarded by this object
  private final Deque<Session> idle = new ArrayDeque<>(); // the last used comes first
  private long mostIdle;
  private Alarm sweep;
  private int leases;
  private int releases;
  private Session reserve;
  private boolean isReserveInUse;

  Sessions(Source source, boolean mayBePool, int connections) {
    this.source = source;
    this.mayBePool = mayBePool;
    mostIdle = 2L * connections; // as many again for waits
  }

  /** Returns an idle or new session. An urgent caller gets the reserve if there is no other. */
  Session take(long until, int connectSeconds, boolean isUrgent)
      throws Unconnected, InterruptedException {
    for (Session session; (session = nextIdle(isUrgent)) != null; giveBack(session)) {
      if (!session.hasEnded()) {
        return session;
      }
    }
    // Another thread connects, because Spring may answer this one with its open transaction.
    CompletableFuture<Session> opening = Objects.requireNonNullElseGet(unclaimed.poll(),
        () -> Background.start(() -> open(connectSeconds)));
    awaited.incrementAndGet();
    try {
      return await(opening, Math.min(until, Clock.now() + CONNECT_TIME), isUrgent);
    } catch (Unconnected | InterruptedException error) {
      opening.thenAccept(this::giveBack);
      throw error;
    } finally {
      awaited.decrementAndGet();
    }
  }

  /** Returns whether a caller waits for a new connection. */
  boolean isShort() {
    return awaited.get() > 0;
  }

  private Session await(CompletableFuture<Session> opening, long until, boolean isUrgent)
      throws Unconnected, InterruptedException {
    for (long left; (left = until - Clock.now()) > 0;) {
      try {
        return opening.get(Math.min(left, URGENT_TIME), TimeUnit.NANOSECONDS);
      } catch (ExecutionException | TimeoutException error) {
        Session other = isUrgent ? takeReserve() : null;
        if (other != null) {
          leaveToNextCaller(opening);
          return other;
        }
        if (error instanceof ExecutionException) {
          throw new Unconnected(error.getCause());
        }
      }
    }
    throw new Unconnected("no connection in time");
  }

  private void leaveToNextCaller(CompletableFuture<Session> opening) {
    unclaimed.add(opening);
    opening.whenComplete((session, error) -> {
      if (unclaimed.remove(opening) && session != null) {
        giveBack(session);
      }
    });
  }

  private Session open(int seconds) throws SQLException {
    Connection db = source.connect(seconds);
    try {
      Session session = new Session(this, db, mayBePool);
      if (!session.isBorrowed) {
        session.keepAlive(); // also keeps a firewall from forgetting an idle connection
      }
      hasConnected = true;
      return session;
    } catch (SQLException | RuntimeException error) {
      db.close();
      throw error;
    }
  }

  private synchronized Session nextIdle(boolean isUrgent) {
    Session session = isUrgent && leases == 0 ? takeReserve() : null;
    return session == null ? idle.pollFirst() : session;
  }

  /** Returns the reserve, or null if there is none or it is in use. */
  synchronized Session takeReserve() {
    Session session = isReserveInUse ? null : reserve;
    isReserveInUse = reserve != null;
    return session;
  }

  /** Counts the holdings that are renewed or released. The reserve ends with the last of them. */
  void count(int moreLeases, int moreReleases) {
    Session spare;
    synchronized (this) {
      leases += moreLeases;
      releases += moreReleases;
      spare = leases + releases == 0 ? takeReserve() : null;
    }
    if (spare != null) {
      giveBack(spare);
    }
  }

  void giveBack(Session session) {
    if (!keep(session)) {
      session.disconnect();
    }
  }

  private synchronized boolean keep(Session session) {
    if (session == reserve) {
      reserve = null;
      isReserveInUse = false;
    }
    if (session.isSpoiled()) {
      return false;
    }
    if (leases + releases > 0 && reserve == null) {
      reserve = session;
      return true;
    }
    if (session.isBorrowed || idle.size() >= mostIdle) {
      return false;
    }
    idle.addFirst(session);
    planSweep();
    return true;
  }

  private void planSweep() {
    if (sweep == null && idle.size() > 1) {
      sweep = Alarm.at(idle.getLast().idleSince + IDLE_TIME,
          () -> Background.run(() -> closeIdle(1, Clock.now() - IDLE_TIME)));
    }
  }

  /** Ends the idle sessions, because they probably share the fault of another one. */
  void closeIdle() {
    closeIdle(0, Times.NEVER);
  }

  private void closeIdle(int spared, long usedBefore) {
    List<Session> old = new ArrayList<>();
    synchronized (this) {
      while (idle.size() > spared && idle.getLast().idleSince <= usedBefore) {
        old.add(idle.removeLast());
      }
      Alarm.cancel(sweep);
      sweep = null;
      planSweep();
    }
    old.forEach(Session::disconnect);
  }

  /** Keeps no idle session from now on. Work that still runs can release its lease. */
  void close() {
    synchronized (this) {
      mostIdle = 0;
    }
    closeIdle();
  }
}

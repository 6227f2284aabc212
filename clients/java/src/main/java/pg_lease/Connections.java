package pg_lease;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import pg_lease.Errors.ConnectionError;
import pg_lease.Errors.InDoubt;
import pg_lease.Errors.NoFreeConnection;
import pg_lease.Source.Preference;

/**
 * Hands out sessions to the renewer, the calls and the waiters of one database user.
 *
 * <p>A request gets an {@link Idle} session if there is one. Otherwise it queues while a background
 * thread asks the {@link Source}, which connects or borrows as the {@link Policy} decides.
 *
 * <p>Invariant: while a lease is held or awaited, one session stays reserved. Renewals have
 * priority on it, and calls use it only if they get no other, so a full pool or server costs no
 * lease.
 *
 * <p>When the source switches to another user, this object becomes outdated. Its leases then share
 * the reserved session, because the new user may lack the privileges to renew and release them.
 *
 * <p>Any thread may call it. Its lock protects the queue, the reserved session and the counters,
 * and is never held while connecting or during a statement.
 */
final class Connections {
  final Source source;
  final Policy policy;
  final Idle idle;
  final PoolWatch poolWatch;
  final int connectSeconds; // The driver gets this timeout while nothing is held.
  final long connectTimeout; // A call waits this long for a session.
  // The statements are null until a session has found the installation.
  final AtomicReference<Statements> statements = new AtomicReference<>();
  volatile boolean isRenewing; // The renewer has at least one lease.
  volatile long lastUse = Long.MIN_VALUE; // A call last finished with a session at this time.

  private final Object user;
  private final LimitCheck limitCheck;
  private volatile boolean isPoolSuspect; // A session has broken since the last successful renewal.
  private volatile boolean isOutdated;

  // These fields are guarded by this object.
  private final List<Request> requests = new ArrayList<>(); // Renewals come first.
  // Each pending request to the source is listed with its start time.
  private final List<Long> openings = new ArrayList<>();
  // These waiters accept only the connection that is being opened for them.
  private final Set<Request> connectingWaiters = new HashSet<>();
  private final Set<Session> waiterSessions = new HashSet<>();
  private final int[] inUse = new int[Purpose.values().length];
  private Session reserved;
  private int tenures; // A tenure counts from its first attempt until its release.
  private long sharingUntil = Long.MIN_VALUE; // The sharing window ends at this time.

  Connections(Source source, int connections) {
    this.source = source;
    policy = source.policy;
    int seconds = Math.max(source.connectTimeout(), Timeouts.CONNECT_TIMEOUT_SECONDS);
    // The call times out before the driver, so that its error can name the cause.
    connectSeconds = seconds + 1;
    // Before the last host, the driver may try each unresponsive one with and without TLS.
    connectTimeout = (seconds + 2L * connectSeconds * (source.hosts() - 1)) * Timeouts.SECOND;
    user = source.user();
    // Waiters may leave as many idle sessions as calls.
    idle = new Idle(Arrays.asList(source.identity, user), 2L * connections);
    limitCheck = new LimitCheck(this);
    poolWatch = new PoolWatch(this);
  }

  boolean isOutdated() {
    if (!isOutdated && !Objects.equals(user, source.user())) {
      outdate();
    }
    return isOutdated;
  }

  /** Marks this object as outdated, even if the source does not show its new user. */
  void outdate() {
    isOutdated = true;
    Background.run(this::close);
  }

  /**
   * Runs a call on a session. Fails if none is available by the deadline.
   *
   * @param seconds the driver's timeout for a new connection
   */
  <T> T use(Purpose purpose, long until, int seconds, Use<T> call)
      throws SQLException, InterruptedException {
    while (true) {
      Session session = take(new Request(purpose, seconds), until);
      try {
        if (!session.hasEnded()) {
          source.hasConnected = true;
          session.installation = statements;
          T result = call.on(session);
          if (purpose == Purpose.RENEWAL) {
            isPoolSuspect = false;
          }
          return result;
        }
      } catch (SQLException error) {
        if (Errors.isDroppedRole(error)) {
          session.isUnusable = true;
          outdate();
        }
        throw error;
      } finally {
        session.mustNotWait = false;
        session.isInterruptible = false;
        lastUse = Clock.now();
        giveBack(session, purpose);
      }
    }
  }

  private Session take(Request request, long until) throws ConnectionError, InterruptedException {
    if (!limitCheck.done.isDone()) {
      // The check is about to free its session, which saves a new connection.
      Background.await(limitCheck.done, Math.min(limitCheck.headStartUntil, until));
    }
    boolean connects = request.purpose == Purpose.WAIT && connectForWaiter(request);
    long deadline = connects ? Clock.now() + connectTimeout : until;
    try {
      for (offer(request); !request.result.isDone(); offer(request)) {
        long now = Clock.now();
        if (now >= deadline) {
          fail(request, shortage());
        }
        Background.await(request.result, Math.min(deadline, now + Timeouts.CHECK_INTERVAL));
      }
      return request.result.get();
    } catch (ExecutionException failure) {
      throw (ConnectionError) failure.getCause();
    } catch (InterruptedException error) {
      fail(request, shortage());
      request.result.thenAccept(session -> giveBack(session, request.purpose));
      throw error;
    }
  }

  /** Starts to connect and returns true if the waiter would otherwise crowd the pool. */
  private synchronized boolean connectForWaiter(Request waiter) {
    int borrowed = (int) waiterSessions.stream().filter(session -> session.isBorrowed).count();
    int queued = (int) requests.stream().filter(each -> each.purpose == Purpose.WAIT).count();
    int ownReserved = reserved != null && !reserved.isBorrowed ? 1 : 0;
    int own = waiterSessions.size() - borrowed + connectingWaiters.size() + ownReserved;
    if (isOutdated() || !policy.shouldConnectForWaiter(borrowed + queued, own)) {
      return false;
    }
    connectingWaiters.add(waiter);
    Background.start(() -> source.connect(Preference.OWN, waiter.seconds))
        .whenComplete((session, error) -> {
          if (error != null) {
            fail(waiter, Errors.connectionError(error));
          } else if (assignIfAwaited(waiter, session)) {
            freeReservedIfUnneeded();
          } else {
            giveBack(session, null);
          }
        });
    return true;
  }

  private synchronized boolean assignIfAwaited(Request waiter, Session session) {
    boolean isAwaited = connectingWaiters.remove(waiter);
    if (isAwaited) {
      assign(waiter, session);
    }
    return isAwaited;
  }

  /** Returns the error for a call that has timed out waiting for a session. */
  NoFreeConnection shortage() {
    String message = "no connection became available in time: " + source.shortage();
    return new NoFreeConnection(message, null);
  }

  /** Serves a request if a session is free. Otherwise the request waits in the queue. */
  private synchronized void offer(Request request) {
    if (request.result.isDone() || connectingWaiters.contains(request)) {
      return;
    }
    if (request.purpose == Purpose.OVERLAP) {
      boolean isNeeded = reserved == null && needsReserved() || !requests.isEmpty();
      Session spare = isNeeded || isOutdated() ? null : idle.take();
      if (spare == null) {
        request.result.completeExceptionally(shortage());
      } else {
        assign(request, spare);
      }
      return;
    }
    boolean mayTakeReserved = request.purpose == Purpose.RENEWAL || !needsReserved();
    Session session = mayTakeReserved ? takeReserved() : null;
    if (session == null && !isOutdated()) {
      session = idle.take();
    }
    if (session == null && hasNoOtherSession(request.purpose)) {
      session = takeReserved();
    }
    if (session != null) {
      assign(request, session);
    } else if (!requests.contains(request)) {
      requests.add(request.purpose == Purpose.RENEWAL ? 0 : requests.size(), request);
      openFor(request);
    }
  }

  /** Returns whether the renewer has leases, and is not using a session at the moment. */
  private boolean needsReserved() {
    return isRenewing && inUse(Purpose.RENEWAL) == 0;
  }

  /** Returns whether a statement has waited long enough to use the reserved session. */
  private boolean hasNoOtherSession(Purpose purpose) {
    return purpose != Purpose.WAIT && isSourceStalled(
        purpose == Purpose.RUN ? Timeouts.RUN_SHARE_DELAY : Timeouts.SHARE_DELAY);
  }

  /** Returns whether the source is failing, or has provided no connection for that long. */
  synchronized boolean isSourceStalled(long delay) {
    long now = Clock.now();
    return isOutdated || now < sharingUntil
        || !openings.isEmpty() && now - openings.getFirst() >= delay;
  }

  private Session takeReserved() {
    Session session = reserved;
    reserved = null;
    return session;
  }

  private void assign(Request request, Session session) {
    requests.remove(request);
    boolean isLast = reserved == null && needsReserved();
    session.mustNotWait =
        isLast && request.purpose == Purpose.RUN && hasNoOtherSession(Purpose.RUN);
    session.isEssential = isLast && (source.isBorrowing || Clock.now() < sharingUntil);
    inUse[request.purpose.ordinal()]++;
    limitCheck.schedule();
    if (request.purpose == Purpose.WAIT) {
      waiterSessions.add(session);
    }
    request.result.complete(session);
  }

  private int inUse(Purpose purpose) {
    return inUse[purpose.ordinal()];
  }

  private synchronized void fail(Request request, ConnectionError error) {
    if (requests.remove(request) || connectingWaiters.remove(request)) {
      request.result.completeExceptionally(request.refusal == null ? error : request.refusal);
    }
  }

  /** Asks the source for a connection, unless enough recent requests to it are pending. */
  private void openFor(Request request) {
    if (isOutdated && (reserved != null || Arrays.stream(inUse).sum() > 0)) {
      return;
    }
    long timeout = source.isBorrowing && !suspectsPool(request)
        ? Timeouts.POOL_RETRY_DELAY : request.seconds * Timeouts.SECOND;
    long since = Clock.now() - timeout;
    if (openings.stream().filter(began -> began > since).count()
        < requests.stream().filter(each -> each.refusal == null).count()) {
      open(request);
    }
  }

  /** Returns whether this is a renewal whose session has broken, or hangs in a limit check. */
  private boolean suspectsPool(Request request) {
    return request.purpose == Purpose.RENEWAL && (isPoolSuspect || !limitCheck.done.isDone());
  }

  /** Connects in another thread, because Spring may give this one its open transaction. */
  private void open(Request request) {
    Long began = Clock.now();
    openings.add(began);
    CompletableFuture<Session> opening = Background.start(() -> source.connect(
        suspectsPool(request) ? Preference.FASTEST : Preference.DEFAULT, request.seconds));
    opening.whenComplete((session, error) -> {
      Session surplus = null;
      synchronized (this) {
        openings.remove(began);
        sharingUntil = error == null ? Long.MIN_VALUE : Clock.now() + Timeouts.SHARING_WINDOW;
        if (error != null) {
          handleConnectError(request, Errors.connectionError(error));
        } else {
          surplus = store(session, null);
        }
      }
      if (surplus != null) {
        surplus.disconnect();
      }
    });
  }

  /** Fails a request whose connection has failed, unless another session can serve it. */
  private void handleConnectError(Request request, ConnectionError error) {
    offer(request);
    // A renewal retries by itself, and must not wait for a call that hangs in a failover.
    boolean isRefused = Errors.isRefusal(error.getCause())
        || request.purpose != Purpose.RENEWAL && mayHideFullPrimary(error);
    if (isRefused && Arrays.stream(inUse).sum() > inUse(Purpose.WAIT)) {
      request.refusal = error;
    } else {
      fail(request, error);
    }
    openForNext();
  }

  /** The driver goes on to the next host after a refusal, and reports only the last error. */
  boolean mayHideFullPrimary(SQLException error) {
    return error instanceof ConnectionError && !(error instanceof InDoubt)
        && source.hasSeveralHosts();
  }

  private void openForNext() {
    requests.stream().filter(each -> each.refusal == null).findFirst().ifPresent(this::openFor);
  }

  /** Takes back a session that was used for that purpose, which is null for a new session. */
  void giveBack(Session session, Purpose purpose) {
    Session surplus = store(session, purpose);
    if (session.isBroken) { // The other sessions are now suspect.
      isPoolSuspect = true;
      idle.disconnectAll();
      Session suspect = takeReservedUnlessRenewing();
      if (suspect != null) {
        suspect.disconnect();
      }
    }
    if (surplus != null) {
      surplus.disconnect();
    }
  }

  /**
   * Makes a session available in one step, because a request that came in between would open
   * another connection. Returns a session that the caller has to close, or null.
   */
  private synchronized Session store(Session session, Purpose purpose) {
    Session spare = assignOrReserve(session, purpose);
    return spare == null || leaveIdle(spare) ? null : spare;
  }

  private synchronized Session takeReservedUnlessRenewing() {
    return isRenewing ? null : takeReserved();
  }

  private boolean leaveIdle(Session session) {
    return !session.isUnusable && !session.isBorrowed && !isOutdated && !policy.prefersPool()
        && idle.offer(session);
  }

  /** Assigns a session to the first request, or reserves it. Returns a spare session, or null. */
  private Session assignOrReserve(Session session, Purpose purpose) {
    if (purpose != null) {
      inUse[purpose.ordinal()]--;
      waiterSessions.remove(session);
    }
    if (session.isUnusable) {
      // These requests have been waiting for this session.
      if (isOutdated || requests.stream().anyMatch(each -> each.refusal != null)) {
        requests.forEach(each -> each.refusal = null);
        openForNext();
      }
      return session;
    }
    // A waiter or a run could block on the renewer's only session, but a short call cannot.
    boolean isForRenewer = reserved == null && needsReserved();
    for (Request request : requests) {
      if (!isForRenewer || request.purpose == Purpose.RENEWAL || request.purpose == Purpose.CALL
          || hasNoOtherSession(request.purpose)) {
        assign(request, session);
        return null;
      }
    }
    // An own connection replaces a borrowed one, and under a tight limit the reverse can apply.
    boolean replacesReserved = reserved != null && !isOutdated
        && (session.isBorrowed ? policy.shouldReplaceOwn(reserved) : reserved.isBorrowed);
    if (!replacesReserved && (reserved != null || tenures <= inUse(Purpose.WAIT))) {
      return session;
    }
    final Session replaced = takeReserved();
    reserved = session;
    if (purpose == null) { // The session may have been opened for a request that is still queued.
      openForNext();
    }
    poolWatch.watchReserved();
    return replaced;
  }

  /** Asks the source for a connection that no request needs yet, unless one is pending. */
  synchronized void openSpare() {
    if (openings.isEmpty() && !isOutdated()) {
      Request placeholder = new Request(Purpose.WAIT, connectSeconds);
      placeholder.result.cancel(false);
      open(placeholder);
    }
  }

  /** Takes an idle session or the reserved one for a call. Returns null instead of waiting. */
  synchronized Session takeIfFree() {
    Session idleSession = idle.take();
    Session free = idleSession == null ? takeReserved() : idleSession;
    if (free != null) {
      inUse[Purpose.CALL.ordinal()]++;
    }
    return free;
  }

  /** Closes the idle connections, and borrows a replacement for an own reserved one if it can. */
  void switchToPool() {
    idle.disconnectAll();
    Session borrowed = shouldReplaceReserved() ? source.borrowIfFree() : null;
    if (borrowed != null) {
      giveBack(borrowed, null);
    }
  }

  private synchronized boolean shouldReplaceReserved() {
    return reserved != null && policy.shouldReplaceOwn(reserved);
  }

  /** Returns whether calls have fewer sessions than that, and no connect is pending or failing. */
  synchronized boolean hasFewerThan(int count) {
    int busy = inUse(Purpose.CALL) + inUse(Purpose.RUN) + inUse(Purpose.OVERLAP);
    return busy + idle.size() < count && !isSourceStalled(0);
  }

  /** Returns whether the library occupies more than the session of one waiter. */
  synchronized boolean hasSeveralSessions() {
    return inUse(Purpose.WAIT) > 1 || reserved != null || isRenewing;
  }

  synchronized boolean isReservedBorrowed() {
    return reserved != null && reserved.isBorrowed;
  }

  synchronized boolean hasRequests() {
    return !requests.isEmpty();
  }

  synchronized boolean hasTenures() {
    return tenures > 0;
  }

  /** Counts tenures that begin or end. No session stays reserved after the last one. */
  void addTenures(int delta) {
    synchronized (this) {
      tenures += delta;
    }
    if (delta < 0) {
      freeReservedIfUnneeded();
    }
  }

  /** Gives up the reserved session if each remaining tenure is a waiter with its own session. */
  private void freeReservedIfUnneeded() {
    Session surplus = null;
    synchronized (this) {
      if (reserved != null && tenures <= inUse(Purpose.WAIT)) {
        surplus = store(takeReserved(), null);
      }
    }
    if (surplus != null) {
      surplus.disconnect();
    }
  }

  /** Keeps no idle sessions from now on. Callbacks that still run can release their leases. */
  void close() {
    idle.capacity = 0;
    idle.disconnectAll();
  }

  enum Purpose {
    RENEWAL, CALL, WAIT,
    /** A call about runs, which can block on their table although renewals would not. */
    RUN,
    /** An optional call, which fails immediately unless an own session is idle. */
    OVERLAP
  }

  /** What a caller does with a session. */
  interface Use<T> {
    T on(Session session) throws SQLException, InterruptedException;
  }
}

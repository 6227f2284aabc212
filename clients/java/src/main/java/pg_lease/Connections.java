package pg_lease;

import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashSet;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import pg_lease.Errors.NoFreeConnection;
import pg_lease.Errors.ConnectionError;

/**
 * Lends sessions to the renewer, the calls and the waits of a {@link Components}.
 *
 * <p>Invariant: while a lease is held or awaited, the last session is not given away. Renewals go
 * first on that session, and calls use it if no other comes at once. So a full pool or server costs
 * no lease. Other sessions go back to their pool, or are {@link Idle}.
 *
 * <p>When the source has a new user, this object is outdated. Its leases then share the last
 * session, because the new user may lack the right to renew and release them.
 */
final class Connections {
  final Source source;
  final Policy policy;
  final int connectSeconds; // the driver's limit for a call that holds nothing yet
  final long connectTimeout; // until a call has a session
  final AtomicReference<Statements> statements = new AtomicReference<>(); // null: unknown
  volatile boolean isRenewing;
  volatile long lastUse = Long.MIN_VALUE; // of a session

  private final long created = Clock.now();
  private final Object user;
  private final Object idleKey; // of the idle sessions
  private volatile long maxIdle;
  private volatile long idleUntil = Long.MIN_VALUE; // of the session that was left idle last
  private volatile boolean isPoolSuspect; // since the last renewal that had an answer
  private volatile boolean isOutdated;
  private volatile CompletableFuture<Void> limitCheck = CompletableFuture.completedFuture(null);
  private volatile long limitCheckDeadline = Long.MIN_VALUE;

  // Guarded by this object
  private final Deque<Request> requests = new ArrayDeque<>(); // that wait for a session
  private final Deque<Long> openings = new ArrayDeque<>(); // since when the source is being asked
  private final Set<Request> connectingWaiters = new HashSet<>(); // waits that take no other session
  private final Set<Session> waiterSessions = new HashSet<>(); // lent to waits
  private final int[] inUse = new int[Purpose.values().length];
  private Session reserved;
  private int tenures; // from their call to their release
  private long refusedUntil = Long.MIN_VALUE;
  private long nextPoolCheck = Long.MIN_VALUE;
  private boolean isWatchingBorrowed;
  private boolean isLimitCheckScheduled;

  Connections(Source source, int connections) {
    this.source = source;
    policy = source.policy;
    int seconds = Math.max(source.connectTimeout(), Timeouts.CONNECT_TIMEOUT_SECONDS);
    connectTimeout = seconds * Timeouts.SECOND;
    connectSeconds = seconds + 1; // the call gives up before the driver, and so names the cause
    user = source.user();
    idleKey = Arrays.asList(source.identity, user);
    maxIdle = 2L * connections; // as many again for waits
  }

  boolean isOutdated() {
    if (!isOutdated && !Objects.equals(user, source.user())) {
      outdate();
    }
    return isOutdated;
  }

  /** Notes that the application has a new user, although the source may not tell. */
  void outdate() {
    isOutdated = true;
    Background.run(this::close);
  }

  /**
   * Lends a session to a call, if there is one by that time.
   *
   * @param seconds for a new connection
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
          session.markUnusable();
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
    if (!limitCheck.isDone()) { // its session is about to be free, so no second one is needed
      Background.await(limitCheck, Math.min(limitCheckDeadline, until));
    }
    boolean connects = request.purpose == Purpose.WAIT && connectForWaiter(request);
    long deadline = connects ? Clock.now() + connectTimeout : until;
    try {
      for (offer(request, true); !request.result.isDone(); offer(request, false)) {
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

  /** Returns whether the wait gets a login, because its loan would be in the application's way. */
  private synchronized boolean connectForWaiter(Request waiter) {
    int borrowed = (int) waiterSessions.stream().filter(session -> session.isBorrowed).count();
    int queued = (int) requests.stream().filter(each -> each.purpose == Purpose.WAIT).count();
    int ownReserved = reserved != null && !reserved.isBorrowed ? 1 : 0;
    int own = waiterSessions.size() - borrowed + connectingWaiters.size() + ownReserved;
    if (isOutdated() || !policy.shouldConnectForWaiter(borrowed + queued, own)) {
      return false;
    }
    connectingWaiters.add(waiter);
    Background.start(() -> source.connectPreferringOwn(waiter.seconds))
        .whenComplete((session, error) -> {
          if (error != null) {
            fail(waiter, Errors.connectionError(error));
          } else if (assignIfAwaited(waiter, session)) {
            dropReserved(false);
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

  /** Returns the error for a call that has waited for a session in vain. */
  NoFreeConnection shortage() {
    return new NoFreeConnection("no connection became available in time: " + source.shortage(), null);
  }

  /** Serves a request if a session is free. Otherwise the request waits in the queue. */
  private synchronized void offer(Request request, boolean isNew) {
    if (request.result.isDone() || connectingWaiters.contains(request)) {
      return;
    }
    boolean mayTakeReserved = request.purpose == Purpose.RENEWAL || !needsReserved();
    Session session = mayTakeReserved ? takeReserved() : null;
    if (session == null && !isOutdated()) {
      session = Idle.take(idleKey);
    }
    if (session == null && hasNoOtherSession(request.purpose)) {
      session = takeReserved();
    }
    if (session != null) {
      assign(request, session);
    } else if (isNew && request.purpose == Purpose.RENEWAL) {
      requests.addFirst(request);
      openFor(request);
    } else if (isNew) {
      requests.addLast(request);
      openFor(request);
    }
  }

  private boolean needsReserved() {
    return isRenewing && inUse(Purpose.RENEWAL) == 0;
  }

  /** Returns whether a statement has waited long enough to take the renewer's session. */
  private boolean hasNoOtherSession(Purpose purpose) {
    return purpose != Purpose.WAIT && isSourceStalled(purpose == Purpose.RUN ? Timeouts.RUN_SHARE_DELAY : Timeouts.SHARE_DELAY);
  }

  /** Returns whether the source gives no connection within that time. */
  private boolean isSourceStalled(long delay) {
    long now = Clock.now();
    return isOutdated || now < refusedUntil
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
    session.isEssential = isLast && (source.isBorrowing || Clock.now() < refusedUntil);
    inUse[request.purpose.ordinal()]++;
    scheduleLimitCheck();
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

  /** Asks the source, unless enough recent openings are under way. */
  private void openFor(Request request) {
    if (isOutdated && (reserved != null || Arrays.stream(inUse).sum() > 0)) {
      return;
    }
    boolean awaitsPool = source.isBorrowing && !suspectsPool(request);
    long since = Clock.now() - (awaitsPool ? Timeouts.POOL_RETRY_DELAY : request.seconds * Timeouts.SECOND);
    if (openings.stream().filter(began -> began > since).count()
        < requests.stream().filter(each -> each.refusal == null).count()) {
      open(request);
    }
  }

  /** Returns whether this is a renewal whose usual session is lost, or hangs in a count. */
  private boolean suspectsPool(Request request) {
    return request.purpose == Purpose.RENEWAL && (isPoolSuspect || !limitCheck.isDone());
  }

  /** Another thread connects, because Spring may answer this one with its open transaction. */
  private void open(Request request) {
    Long began = Clock.now();
    openings.addLast(began);
    CompletableFuture<Session> opening = Background.start(() -> suspectsPool(request)
        ? source.connectForRenewal(request.seconds) : source.connect(request.seconds));
    opening.whenComplete((session, error) -> {
      synchronized (this) {
        openings.remove(began);
        refusedUntil = error == null ? Long.MIN_VALUE : Clock.now() + Timeouts.REFUSAL_WINDOW;
        if (error != null) {
          handleConnectError(request, Errors.connectionError(error));
        }
      }
      if (session != null) {
        giveBack(session, null);
      }
    });
  }

  /** Fails a request whose connection has failed, unless another session can serve it. */
  private void handleConnectError(Request request, ConnectionError error) {
    offer(request, false);
    if (Errors.isRefusal(error.getCause()) && Arrays.stream(inUse).sum() > inUse(Purpose.WAIT)) {
      request.refusal = error;
    } else {
      fail(request, error);
    }
    openForNext();
  }

  private void openForNext() {
    requests.stream().filter(each -> each.refusal == null).findFirst().ifPresent(this::openFor);
  }

  /** Takes back a session that was lent for that purpose. Null: it was not lent. */
  private void giveBack(Session session, Purpose purpose) {
    Session spare = assignOrReserve(session, purpose);
    if (session.isBroken()) { // the others probably share its fault
      isPoolSuspect = true;
      Idle.close(idleKey);
      dropReserved(true);
    }
    if (spare != null && !leaveIdle(spare)) {
      spare.disconnect();
    }
  }

  private boolean leaveIdle(Session session) {
    if (session.isUnusable() || session.isBorrowed || isOutdated || policy.prefersPool()) {
      return false;
    }
    long now = Clock.now();
    // A young object may be made for one request, so its connections close soon.
    long idleTimeout = Math.max(Math.min(now - created, Timeouts.IDLE_TIMEOUT), Timeouts.MIN_IDLE_TIMEOUT);
    long until = Math.min(session.lastUse + idleTimeout, session.retireAt);
    idleUntil = until;
    return now < until && Idle.put(idleKey, session, maxIdle, until);
  }

  /** Passes a session to the first request, or keeps it. Returns a spare session, or null. */
  private synchronized Session assignOrReserve(Session session, Purpose purpose) {
    if (purpose != null) {
      inUse[purpose.ordinal()]--;
      waiterSessions.remove(session);
    }
    if (session.isUnusable()) {
      if (isOutdated) { // its requests have waited for this session
        openForNext();
      }
      return session;
    }
    boolean isForRenewer = reserved == null && needsReserved();
    for (Request request : requests) {
      if (!isForRenewer || request.purpose == Purpose.RENEWAL || request.purpose == Purpose.CALL
          || hasNoOtherSession(request.purpose)) {
        assign(request, session);
        return null;
      }
    }
    boolean replacesReserved = reserved != null && !isOutdated
        && (session.isBorrowed ? policy.shouldReplaceOwn(reserved) : reserved.isBorrowed);
    if (!replacesReserved && (reserved != null || tenures <= inUse(Purpose.WAIT))) {
      return session;
    }
    final Session replaced = takeReserved();
    reserved = session;
    if (purpose == null) { // a request may have opened it
      openForNext();
    }
    watchBorrowed();
    return replaced;
  }

  /** Logs in to replace a kept session as soon as the application needs its whole pool. */
  private void watchBorrowed() {
    if (isWatchingBorrowed || reserved == null || !reserved.isBorrowed || !policy.mayPreferPool()) {
      return;
    }
    isWatchingBorrowed = true;
    Alarm.at(Clock.now() + Timeouts.CHECK_INTERVAL, () -> Background.run(this::checkBorrowed));
  }

  private synchronized void checkBorrowed() {
    isWatchingBorrowed = false;
    if (reserved != null && reserved.isBorrowed && policy.shouldReplaceBorrowed()) {
      openSpare();
    }
    watchBorrowed();
  }

  /** Asks the source without a request, unless an opening is under way. */
  private void openSpare() {
    if (openings.isEmpty() && !isOutdated()) {
      Request placeholder = new Request(Purpose.WAIT, connectSeconds);
      placeholder.result.cancel(false);
      open(placeholder);
    }
  }

  /** Other processes can fill a CONNECTION LIMIT at any time, or stop filling it. */
  private synchronized void scheduleLimitCheck() {
    if (!isLimitCheckScheduled && policy.hasLimit()) {
      isLimitCheckScheduled = true;
      Alarm.at(Clock.now() + Timeouts.LIMIT_CHECK_INTERVAL, () -> Background.run(this::checkLimit));
    }
  }

  /** Counts the server's connections. Under a tight limit, gives up those that it can spare. */
  private void checkLimit() {
    boolean isInUse;
    synchronized (this) {
      isLimitCheckScheduled = false;
      isInUse = tenures > 0;
      if (isOutdated() || !isInUse && maxIdle == 0) {
        return;
      }
    }
    if (policy.claimLimitCheck() && !checkLimitOnFreeSession() && (isInUse || policy.prefersPool())) {
      source.checkLimit(null);
    }
    if (policy.prefersPool()) {
      Idle.close(idleKey);
      Session borrowed = shouldReplaceReserved() ? source.borrowIfFree() : null;
      if (borrowed != null) {
        giveBack(borrowed, null);
      }
    }
    if (isInUse || Clock.now() < idleUntil) {
      scheduleLimitCheck();
    }
  }

  /** Returns false if no session is free. */
  private boolean checkLimitOnFreeSession() {
    CompletableFuture<Void> done = new CompletableFuture<>();
    Session free;
    synchronized (this) {
      Session idle = Idle.take(idleKey);
      free = idle == null ? takeReserved() : idle;
      if (free == null) {
        return false;
      }
      inUse[Purpose.CALL.ordinal()]++;
      limitCheckDeadline = Clock.now() + Timeouts.SHARE_DELAY;
      limitCheck = done;
    }
    long idleSince = free.lastUse;
    source.checkLimit(free);
    free.lastUse = idleSince; // the counts must not keep an idle connection open
    giveBack(free, Purpose.CALL);
    done.complete(null);
    return true;
  }

  private synchronized boolean shouldReplaceReserved() {
    return reserved != null && policy.shouldReplaceOwn(reserved);
  }

  /** Counts tenures that begin or end. No session is kept after the last of them. */
  void addTenures(int delta) {
    synchronized (this) {
      tenures += delta;
    }
    if (delta < 0) {
      dropReserved(false);
    }
  }

  private void dropReserved(boolean isSuspect) {
    Session session;
    synchronized (this) {
      boolean isNeeded = isSuspect ? isRenewing : tenures > inUse(Purpose.WAIT);
      session = isNeeded ? null : takeReserved();
    }
    if (session != null && isSuspect) {
      session.disconnect();
    } else if (session != null) {
      giveBack(session, null);
    }
  }

  /**
   * Returns whether a wait has to give up its borrowed session. Waiters ask from time to time. So
   * the library ends up with one connection of a pool that has no other, and calls can use it.
   */
  synchronized boolean isPoolShort() {
    boolean mayPreferPool = policy.mayPreferPool();
    if (Clock.now() < nextPoolCheck || !source.isBorrowing && !mayPreferPool) {
      return false;
    }
    nextPoolCheck = Clock.now() + Timeouts.CHECK_INTERVAL;
    boolean hasSeveral = inUse(Purpose.WAIT) > 1 || reserved != null || isRenewing;
    if (hasSeveral && !mayPreferPool) { // there, the answer could be a login
      openSpare(); // shows whether the pool has a connection
    }
    boolean isShort = isSourceStalled(Timeouts.SHARE_DELAY) || mayPreferPool && policy.isPoolAwaited();
    return isShort && (hasSeveral || !requests.isEmpty()) || policy.shouldReplaceBorrowed();
  }

  /** Keeps no idle session from now on. Work that still runs can release its lease. */
  void close() {
    maxIdle = 0;
    Idle.close(idleKey);
  }

  enum Purpose {
    RENEWAL, CALL, WAIT,
    /** A call about runs. It can wait for their table, where renewals would pass. */
    RUN
  }

  /** What a caller does with a session. */
  interface Use<T> {
    T on(Session session) throws SQLException, InterruptedException;
  }

  private static final class Request {
    final CompletableFuture<Session> result = new CompletableFuture<>();
    final Purpose purpose;
    final int seconds;
    ConnectionError refusal; // of its own connection

    Request(Purpose purpose, int seconds) {
      this.purpose = purpose;
      this.seconds = seconds;
    }
  }
}

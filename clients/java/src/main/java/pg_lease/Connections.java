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
import pg_lease.Errors.Crowded;
import pg_lease.Errors.Unconnected;

/**
 * Lends sessions to the renewer, the calls and the waits of a {@link Login}.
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
  final int loginSeconds; // the driver's limit for a call that holds nothing yet
  final long connectTime; // until a call has a session
  final AtomicReference<Statements> statements = new AtomicReference<>(); // null: unknown
  volatile boolean isRenewing;
  volatile long lastUse = Long.MIN_VALUE; // of a session

  private final long created = Clock.now();
  private final Object user;
  private final Object key; // of the idle sessions
  private volatile long mostIdle;
  private volatile long idleUntil = Long.MIN_VALUE; // of the session that was left idle last
  private volatile boolean hasLostSession; // since the last renewal that had an answer
  private volatile boolean isOutdated;
  private volatile CompletableFuture<Void> counted = CompletableFuture.completedFuture(null);
  private volatile long countIsLateAt = Long.MIN_VALUE;

  // Guarded by this object
  private final Deque<Request> requests = new ArrayDeque<>(); // that wait for a session
  private final Deque<Long> openings = new ArrayDeque<>(); // since when the source is being asked
  private final Set<Request> loggingIn = new HashSet<>(); // waits that take no other session
  private final Set<Session> waiting = new HashSet<>(); // lent to waits
  private final int[] lent = new int[Purpose.values().length];
  private Session kept;
  private int tenures; // from their call to their release
  private long refusedUntil = Long.MIN_VALUE;
  private long nextLook = Long.MIN_VALUE;
  private boolean isWatchingLoan;
  private boolean isRecountPlanned;

  Connections(Source source, int connections) {
    this.source = source;
    int seconds = Math.max(source.connectTimeout(), Timeouts.CONNECT_TIMEOUT_SECONDS);
    connectTime = seconds * Timeouts.SECOND;
    loginSeconds = seconds + 1; // the call gives up before the driver, and so names the cause
    user = source.user();
    key = Arrays.asList(source.identity, user);
    mostIdle = 2L * connections; // as many again for waits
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
          session.known = statements;
          T result = call.on(session);
          if (purpose == Purpose.RENEWAL) {
            hasLostSession = false;
          }
          return result;
        }
      } catch (SQLException error) {
        if (Errors.isOfDroppedRole(error)) {
          session.spoil();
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

  private Session take(Request request, long until) throws Unconnected, InterruptedException {
    if (!counted.isDone()) { // its session is about to be free, so no second one is needed
      Background.await(counted, Math.min(countIsLateAt, until));
    }
    boolean logsIn = request.purpose == Purpose.WAIT && startLoginIfPreferred(request);
    long limit = logsIn ? Clock.now() + connectTime : until;
    try {
      for (offer(request, true); !request.result.isDone(); offer(request, false)) {
        long now = Clock.now();
        if (now >= limit) {
          fail(request, shortage());
        }
        Background.await(request.result, Math.min(limit, now + Timeouts.CHECK_INTERVAL));
      }
      return request.result.get();
    } catch (ExecutionException failure) {
      throw (Unconnected) failure.getCause();
    } catch (InterruptedException error) {
      fail(request, shortage());
      request.result.thenAccept(session -> giveBack(session, request.purpose));
      throw error;
    }
  }

  /** Returns whether the wait gets a login, because its loan would be in the application's way. */
  private synchronized boolean startLoginIfPreferred(Request wait) {
    int borrowed = (int) waiting.stream().filter(session -> session.isBorrowed).count();
    int queued = (int) requests.stream().filter(each -> each.purpose == Purpose.WAIT).count();
    int ownKept = kept != null && !kept.isBorrowed ? 1 : 0;
    int own = waiting.size() - borrowed + loggingIn.size() + ownKept;
    if (isOutdated() || !source.prefersLoginForWait(borrowed + queued, own)) {
      return false;
    }
    loggingIn.add(wait);
    Background.start(() -> source.connectBesidePool(wait.seconds))
        .whenComplete((session, error) -> {
          if (error != null) {
            fail(wait, Errors.unconnected(error));
          } else if (lendIfAwaited(wait, session)) {
            dropKept(false);
          } else {
            giveBack(session, null);
          }
        });
    return true;
  }

  private synchronized boolean lendIfAwaited(Request wait, Session session) {
    boolean isAwaited = loggingIn.remove(wait);
    if (isAwaited) {
      lend(wait, session);
    }
    return isAwaited;
  }

  /** Returns the error for a call that has waited for a session in vain. */
  Crowded shortage() {
    return new Crowded("no connection became available in time: " + source.shortage(), null);
  }

  /** Serves a request if a session is free. Otherwise the request waits in the queue. */
  private synchronized void offer(Request request, boolean isNew) {
    if (request.result.isDone() || loggingIn.contains(request)) {
      return;
    }
    boolean mayTakeKept = request.purpose == Purpose.RENEWAL || !isKeptNeeded();
    Session session = mayTakeKept ? takeKept() : null;
    if (session == null && !isOutdated()) {
      session = Idle.take(key);
    }
    if (session == null && hasNoOtherSession(request.purpose)) {
      session = takeKept();
    }
    if (session != null) {
      lend(request, session);
    } else if (isNew && request.purpose == Purpose.RENEWAL) {
      requests.addFirst(request);
      openFor(request);
    } else if (isNew) {
      requests.addLast(request);
      openFor(request);
    }
  }

  private boolean isKeptNeeded() {
    return isRenewing && lent(Purpose.RENEWAL) == 0;
  }

  /** Returns whether a statement has waited long enough to take the renewer's session. */
  private boolean hasNoOtherSession(Purpose purpose) {
    return purpose != Purpose.WAIT && isTight(purpose == Purpose.RUN ? Timeouts.RUN_SHARE_DELAY : Timeouts.SHARE_DELAY);
  }

  /** Returns whether the source gives no connection within that time. */
  private boolean isTight(long time) {
    long now = Clock.now();
    return isOutdated || now < refusedUntil
        || !openings.isEmpty() && now - openings.getFirst() >= time;
  }

  private Session takeKept() {
    Session session = kept;
    kept = null;
    return session;
  }

  private void lend(Request request, Session session) {
    requests.remove(request);
    boolean isLast = kept == null && isKeptNeeded();
    session.mustNotWait =
        isLast && request.purpose == Purpose.RUN && hasNoOtherSession(Purpose.RUN);
    session.isIrreplaceable = isLast && (source.isBorrowing || Clock.now() < refusedUntil);
    lent[request.purpose.ordinal()]++;
    planRecount();
    if (request.purpose == Purpose.WAIT) {
      waiting.add(session);
    }
    request.result.complete(session);
  }

  private int lent(Purpose purpose) {
    return lent[purpose.ordinal()];
  }

  private synchronized void fail(Request request, Unconnected error) {
    if (requests.remove(request) || loggingIn.remove(request)) {
      request.result.completeExceptionally(request.refusal == null ? error : request.refusal);
    }
  }

  /** Asks the source, unless enough recent openings are under way. */
  private void openFor(Request request) {
    if (isOutdated && (kept != null || Arrays.stream(lent).sum() > 0)) {
      return;
    }
    boolean awaitsPool = source.isBorrowing && !distrustsPool(request);
    long since = Clock.now() - (awaitsPool ? Timeouts.POOL_RETRY_DELAY : request.seconds * Timeouts.SECOND);
    if (openings.stream().filter(began -> began > since).count()
        < requests.stream().filter(each -> each.refusal == null).count()) {
      open(request);
    }
  }

  /** Returns whether this is a renewal whose usual session is lost, or hangs in a count. */
  private boolean distrustsPool(Request request) {
    return request.purpose == Purpose.RENEWAL && (hasLostSession || !counted.isDone());
  }

  /** Another thread connects, because Spring may answer this one with its open transaction. */
  private void open(Request request) {
    Long began = Clock.now();
    openings.addLast(began);
    CompletableFuture<Session> opening = Background.start(() -> distrustsPool(request)
        ? source.connectForRenewal(request.seconds) : source.connect(request.seconds));
    opening.whenComplete((session, error) -> {
      synchronized (this) {
        openings.remove(began);
        refusedUntil = error == null ? Long.MIN_VALUE : Clock.now() + Timeouts.REFUSAL_WINDOW;
        if (error != null) {
          refuse(request, Errors.unconnected(error));
        }
      }
      if (session != null) {
        giveBack(session, null);
      }
    });
  }

  /** Fails a request whose connection has failed, unless another session can serve it. */
  private void refuse(Request request, Unconnected error) {
    offer(request, false);
    if (Errors.isRefusal(error.getCause()) && Arrays.stream(lent).sum() > lent(Purpose.WAIT)) {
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
    Session spare = place(session, purpose);
    if (session.isBroken()) { // the others probably share its fault
      hasLostSession = true;
      Idle.close(key);
      dropKept(true);
    }
    if (spare != null && !leaveIdle(spare)) {
      spare.disconnect();
    }
  }

  private boolean leaveIdle(Session session) {
    if (session.isSpoiled() || session.isBorrowed || isOutdated || source.isScarce()) {
      return false;
    }
    long now = Clock.now();
    // A young object may be made for one request, so its connections close soon.
    long idleTime = Math.max(Math.min(now - created, Timeouts.IDLE_TIMEOUT), Timeouts.MIN_IDLE_TIMEOUT);
    long until = Math.min(session.lastUse + idleTime, session.retireAt);
    idleUntil = until;
    return now < until && Idle.put(key, session, mostIdle, until);
  }

  /** Passes a session to the first request, or keeps it. Returns a spare session, or null. */
  private synchronized Session place(Session session, Purpose purpose) {
    if (purpose != null) {
      lent[purpose.ordinal()]--;
      waiting.remove(session);
    }
    if (session.isSpoiled()) {
      if (isOutdated) { // its requests have waited for this session
        openForNext();
      }
      return session;
    }
    boolean isRenewers = kept == null && isKeptNeeded();
    for (Request request : requests) {
      if (!isRenewers || request.purpose == Purpose.RENEWAL || request.purpose == Purpose.CALL
          || hasNoOtherSession(request.purpose)) {
        lend(request, session);
        return null;
      }
    }
    boolean replacesKept = kept != null && !isOutdated
        && (session.isBorrowed ? source.prefersLoanTo(kept) : kept.isBorrowed);
    if (!replacesKept && (kept != null || tenures <= lent(Purpose.WAIT))) {
      return session;
    }
    final Session replaced = takeKept();
    kept = session;
    if (purpose == null) { // a request may have opened it
      openForNext();
    }
    watchLoan();
    return replaced;
  }

  /** Logs in to replace a kept session as soon as the application needs its whole pool. */
  private void watchLoan() {
    if (isWatchingLoan || kept == null || !kept.isBorrowed || !source.mayBeScarce()) {
      return;
    }
    isWatchingLoan = true;
    Alarm.at(Clock.now() + Timeouts.CHECK_INTERVAL, () -> Background.run(this::lookAtLoan));
  }

  private synchronized void lookAtLoan() {
    isWatchingLoan = false;
    if (kept != null && kept.isBorrowed && source.wantsLoanBack()) {
      openSpare();
    }
    watchLoan();
  }

  /** Asks the source without a request, unless an opening is under way. */
  private void openSpare() {
    if (openings.isEmpty() && !isOutdated()) {
      Request nobody = new Request(Purpose.WAIT, loginSeconds);
      nobody.result.cancel(false);
      open(nobody);
    }
  }

  /** Other processes can fill a CONNECTION LIMIT at any time, or stop filling it. */
  private synchronized void planRecount() {
    if (!isRecountPlanned && source.hasLimit()) {
      isRecountPlanned = true;
      Alarm.at(Clock.now() + Timeouts.LIMIT_CHECK_INTERVAL, () -> Background.run(this::recount));
    }
  }

  /** Counts the server's connections. Under a tight limit, gives up those that it can spare. */
  private void recount() {
    boolean isInUse;
    synchronized (this) {
      isRecountPlanned = false;
      isInUse = tenures > 0;
      if (isOutdated() || !isInUse && mostIdle == 0) {
        return;
      }
    }
    if (source.claimRecount() && !recountOnFreeSession() && (isInUse || source.isScarce())) {
      source.recount(null);
    }
    if (source.isScarce()) {
      Idle.close(key);
      Session loan = prefersLoanToKept() ? source.borrowIfFree() : null;
      if (loan != null) {
        giveBack(loan, null);
      }
    }
    if (isInUse || Clock.now() < idleUntil) {
      planRecount();
    }
  }

  /** Returns false if no session is free. */
  private boolean recountOnFreeSession() {
    CompletableFuture<Void> done = new CompletableFuture<>();
    Session free;
    synchronized (this) {
      Session idle = Idle.take(key);
      free = idle == null ? takeKept() : idle;
      if (free == null) {
        return false;
      }
      lent[Purpose.CALL.ordinal()]++;
      countIsLateAt = Clock.now() + Timeouts.SHARE_DELAY;
      counted = done;
    }
    long idleSince = free.lastUse;
    source.recount(free);
    free.lastUse = idleSince; // the counts must not keep an idle connection open
    giveBack(free, Purpose.CALL);
    done.complete(null);
    return true;
  }

  private synchronized boolean prefersLoanToKept() {
    return kept != null && source.prefersLoanTo(kept);
  }

  /** Counts tenures that begin or end. No session is kept after the last of them. */
  void count(int more) {
    synchronized (this) {
      tenures += more;
    }
    if (more < 0) {
      dropKept(false);
    }
  }

  private void dropKept(boolean isSuspect) {
    Session session;
    synchronized (this) {
      boolean isNeeded = isSuspect ? isRenewing : tenures > lent(Purpose.WAIT);
      session = isNeeded ? null : takeKept();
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
    boolean isScarce = source.mayBeScarce();
    if (Clock.now() < nextLook || !source.isBorrowing && !isScarce) {
      return false;
    }
    nextLook = Clock.now() + Timeouts.CHECK_INTERVAL;
    boolean hasSeveral = lent(Purpose.WAIT) > 1 || kept != null || isRenewing;
    if (hasSeveral && !isScarce) { // there, the answer could be a login
      openSpare(); // shows whether the pool has a connection
    }
    boolean isShort = isTight(Timeouts.SHARE_DELAY) || isScarce && source.isAwaited();
    return isShort && (hasSeveral || !requests.isEmpty()) || source.wantsLoanBack();
  }

  /** Keeps no idle session from now on. Work that still runs can release its lease. */
  void close() {
    mostIdle = 0;
    Idle.close(key);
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
    Unconnected refusal; // of its own connection

    Request(Purpose purpose, int seconds) {
      this.purpose = purpose;
      this.seconds = seconds;
    }
  }
}

package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import pg_lease.Batches.Kind;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.NoFreeConnection;
import pg_lease.Errors.InDoubt;
import pg_lease.Session.Response;

/**
 * Takes a lease in the caller's thread: tries, waits, and asks again after an error.
 *
 * <p>Invariant: an acquisition that fails releases what the server may have granted. An interrupt
 * ends it within about two seconds, and the release then goes on in the background.
 */
final class Acquisition {
  private final Components.Provider provider;
  private final Waits waits;
  private final Tenures tenures;
  private final Tenure tenure;
  private final Timeouts timeouts;
  private final long began = Clock.now();
  private final long waitDeadline;
  private final boolean isLock;
  private final Backoff backoff = new Backoff(Timeouts.BACKOFF);
  private Connections connections; // of the tenure's Login
  private Waits.Position position;
  private boolean shouldAttempt = true; // before a wait, which needs a connection of its own
  private boolean mayHold; // one of the names, for all that the server has answered
  private long warnAt = began + Timeouts.DEADLOCK_WARNING_DELAY;
  private long inDoubtDeadline;
  private boolean hasMetDroppedRole;
  private long cleanupTimeout = Timeouts.CLEANUP_TIMEOUT;

  /** A request, unlike a leader, may have a connection of the pool while it waits. */
  Acquisition(Components.Provider provider, Waits waits, Tenures tenures, Tenure tenure, boolean isLock) {
    this.provider = provider;
    this.waits = waits;
    this.tenures = tenures;
    this.tenure = tenure;
    this.isLock = isLock;
    timeouts = tenure.timeouts;
    waitDeadline = began + timeouts.waitTimeout;
  }

  /**
   * Returns false if the lease was not available within the wait, or if the run is not due.
   *
   * @param run null: the work is no run
   */
  boolean acquire(Runs run) throws SQLException, InterruptedException {
    boolean isHeld = false;
    boolean isInterrupted = false;
    tenures.add(tenure, provider.current());
    connections = tenure.components.connections;
    try {
      if (run != null && !query(Purpose.RUN, run::isDue)) {
        return false;
      }
      if (tenure.keep != null) {
        query(Purpose.CALL, (session, deadline) -> session.execute(deadline, Statements.CHECK_KEEP,
            tenure.names.get(0), tenure.owner, Statements.interval(tenure.keep)));
      }
      if (timeouts.waitTimeout > 0) {
        joinQueue();
      }
      boolean isGranted = retry(this::attemptOrWait);
      waits.checkOpen();
      isHeld = isGranted;
      return isHeld;
    } catch (InterruptedException error) {
      isInterrupted = true;
      throw error;
    } finally {
      if (!isHeld && mayHold) {
        releasePossibleGrant(isInterrupted);
      } else if (!isHeld) {
        tenures.remove(tenure);
      }
      if (position != null) {
        waits.leave(position);
      }
    }
  }

  private void releasePossibleGrant(boolean isInterrupted) {
    tenure.stop();
    if (isInterrupted) {
      tenures.releaseAfter(CompletableFuture.completedFuture(null), tenure, false);
      Background.endsBy(tenure.ended, Clock.now() + cleanupTimeout);
    } else {
      tenures.release(tenure, false);
    }
  }

  /** Sends statements that change nothing. They outlast the same errors as the wait does. */
  private <T> T query(Purpose purpose, Query<T> statements)
      throws SQLException, InterruptedException {
    Connections.Use<T> use = session -> {
      try {
        session.isInterruptible = true;
        return statements.on(session, responseDeadline(Clock.now()));
      } catch (SQLException error) {
        if (session.mustNotWait && Errors.has(error, Errors.LOCKED)) {
          inDoubtDeadline = began + timeouts.attemptTimeout(); // as long as another session would have waited
        }
        throw error;
      }
    };
    return retry(
        () -> tenure.components.calls.use(purpose, connectDeadline(), connections.connectSeconds, use));
  }

  /** Goes on as the application's current user, whose transactions are going to pass the fence. */
  private void followUser() {
    if (connections.isOutdated()) {
      tenures.move(tenure, provider.current());
      connections = tenure.components.connections;
    }
  }

  /**
   * Returns whether a request depends on a pool that has given no connection since the call. Such
   * requests may have all connections themselves, so their waits must end.
   */
  private boolean isStarved() {
    return connections.source.isBorrowing && connections.lastUse < began
        && (isLock || Pool.isInSpringTransaction());
  }

  private long connectDeadline() {
    if (timeouts.waitTimeout == 0) {
      return Timeouts.NEVER;
    }
    long now = Clock.now();
    long firstDeadline = began + connections.connectTimeout;
    if (isStarved()) {
      return Math.max(firstDeadline, now + Timeouts.SHARE_DELAY);
    }
    // A short wait does not shorten the first login.
    return Math.max(Math.max(waitDeadline, firstDeadline), now + timeouts.renewalConnectTimeout() * Timeouts.SECOND);
  }

  private long responseDeadline(long sent) {
    return Math.min(sent + timeouts.attemptTimeout(),
        timeouts.waitTimeout == 0 ? Timeouts.NEVER : Math.max(waitDeadline, sent) + Timeouts.WAIT_SLACK);
  }

  private void joinQueue() throws InterruptedException {
    for (String name : tenure.names) {
      Tenure other = tenures.find(name);
      if (other != null && other.acquirer == tenure.acquirer) {
        Log.warn("this thread waits for " + other.title() + ", which it has taken itself:"
            + " only Leases.lock() is reentrant", null);
      }
    }
    position = waits.join(tenure.names);
    shouldAttempt = position.isFirst;
    await(() -> position.isFirst, waitDeadline);
  }

  private boolean await(BooleanSupplier condition, long deadline) throws InterruptedException {
    if (warnAt < deadline && !waits.await(condition, warnAt)) {
      warnAt = Timeouts.NEVER;
      warnAboutDeadlock();
    }
    return waits.await(condition, deadline);
  }

  /** Two holders that wait for each other both renew, so their waits would last in silence. */
  private void warnAboutDeadlock() {
    Tenure held = tenures.otherOfAcquirer(tenure);
    Tenure fenced = tenures.behindOwnFence();
    if (held != null) {
      Log.warn("this thread holds " + held.title() + ", and has waited 10 s for " + tenure.title()
          + ": if two holders wait for each other, take the leases as one list of names", null);
    } else if (fenced != null) {
      Log.warn("this thread keeps " + fenced.title() + " by the fence of its open transaction, and"
          + " has waited 10 s for " + tenure.title() + ": if this is a deadlock, take all leases of"
          + " the transaction once, as one list of names", null);
    }
  }

  /** Repeats a step after errors, during the wait and for a while after a lost answer. */
  private <T> T retry(Interruption.Step<T, SQLException> step)
      throws SQLException, InterruptedException {
    while (true) {
      waits.checkOpen();
      followUser();
      long started = Clock.now();
      try {
        return step.run();
      } catch (SQLException error) {
        waits.checkOpen();
        long now = Clock.now();
        if (Errors.isDroppedRole(error) && !hasMetDroppedRole) {
          hasMetDroppedRole = true;
          continue;
        }
        if (error instanceof InDoubt && inDoubtDeadline <= waitDeadline) {
          inDoubtDeadline = now + timeouts.inDoubtTimeout();
        }
        long deadline = Math.max(waitDeadline, inDoubtDeadline);
        if (error instanceof NoFreeConnection && isStarved()) {
          deadline = Math.min(deadline, began + connections.connectTimeout);
        }
        if (Errors.isPermanent(error) || now >= deadline
            || !connections.source.hasConnected && Errors.isAuthError(error)) {
          throw Errors.forCaller(error);
        }
        if (error instanceof InDoubt && now - started > Timeouts.BACKOFF_RESET_DELAY) {
          backoff.reset(); // the server was there until now
        }
        await(() -> false, backoff.next("take " + tenure.title(), error, deadline));
      }
    }
  }

  private boolean attemptOrWait() throws SQLException, InterruptedException {
    do {
      followUser();
      boolean isAttempt = shouldAttempt || Clock.now() >= waitDeadline;
      shouldAttempt = false;
      if (handleResponse(isAttempt ? attempt(Kind.TRY) : waits.requestSlot(position) ? waitOnServer() : poll())) {
        return true;
      }
    } while (Clock.now() < waitDeadline);
    return false;
  }

  private Response attempt(Kind kind) throws SQLException, InterruptedException {
    Batches.Call call = new Batches.Call(kind, tenure, tenure.names.get(0), tenure.ttl(),
        connectDeadline(), this::responseDeadline);
    try {
      return tenure.components.batches.execute(call, this::sendAttempt);
    } catch (InDoubt error) {
      mayHold = true;
      throw error;
    } finally {
      if (call.isAbandoned) {
        call.ifGranted(() -> tenures.releaseLateGrant(tenure));
      }
    }
  }

  private Response sendAttempt(Session session) throws SQLException {
    String subject = tenure.subject();
    String owner = tenure.owner;
    long deadline = responseDeadline(Clock.now());
    session.isInterruptible = true;
    try {
      return tenure.isSingle()
          ? session.execute(deadline, Statements.TRY, subject, owner, subject, owner, tenure.ttl())
          : session.execute(deadline, Statements.TRY_ALL, subject, owner, tenure.ttl());
    } catch (SQLException error) {
      if (error instanceof InDoubt && Thread.currentThread().isInterrupted()) {
        releaseAgainAt(deadline);
      }
      if (timeouts.waitTimeout == 0 || !Errors.has(error, "42501")) {
        throw error;
      }
      // A role may have the right to wait, but not to try.
      return sendWait(session, deadline, Duration.ZERO);
    }
  }

  /** A try that an interrupt has cut short may reach the server after the first release. */
  private void releaseAgainAt(long deadline) {
    Alarm.at(deadline, () -> Background.run(() -> {
      if (!waits.isClosed()) {
        tenures.releaseLateGrant(tenure);
      }
    }));
  }

  private Response sendWait(Session session, long deadline, Duration wait) throws SQLException {
    return session.execute(deadline, tenure.isSingle() ? Statements.ACQUIRE : Statements.ACQUIRE_ALL,
        tenure.subject(), tenure.owner, tenure.ttl(), Statements.interval(wait));
  }

  /** All threads poll at the same moments, so that their tries share statements. */
  private Response poll() throws SQLException, InterruptedException {
    await(() -> false, Math.min(waitDeadline, (Clock.now() / Timeouts.POLL_INTERVAL + 1) * Timeouts.POLL_INTERVAL));
    return attempt(Kind.POLL);
  }

  /** Returns null if the wait has ended without an answer, and has to go on. */
  private Response waitOnServer() throws SQLException, InterruptedException {
    long deadline = Math.min(connectDeadline(),
        Clock.now() + (connections.source.isBorrowing ? Timeouts.WAITER_BORROW_TIMEOUT : connections.connectTimeout));
    try {
      return connections.use(Purpose.WAIT, deadline, connections.connectSeconds, this::waitOn);
    } catch (SQLException error) {
      boolean isCancelled = Errors.has(error, "57014"); // statement_timeout is no outage
      mayHold = mayHold || isCancelled || error instanceof InDoubt;
      if (error instanceof NoFreeConnection || Errors.has(error.getCause(), "53300")) {
        waits.revokeSlot(position);
      } else if (!isCancelled) {
        throw error;
      }
      return null;
    }
  }

  /** Another thread sends the statement, because the driver does not react to an interrupt. */
  private Response waitOn(Session session) throws SQLException, InterruptedException {
    session.keepAlive();
    session.isInterruptible = true;
    if (waits.needsSpareCheck()) {
      waits.setHasSpare(session.hasSpareConnections(responseDeadline(Clock.now())));
    }
    long sent = Clock.now();
    long left = Math.max(waitDeadline - sent, 0);
    CompletableFuture<Response> response = Background.start(() -> sendWait(session,
        sent + left + Timeouts.WAIT_SLACK, timeouts.waitTimeout == Timeouts.NEVER ? null : Duration.ofNanos(left)));
    response.whenComplete((value, error) -> position.wake());
    boolean hasResponse = false;
    boolean isPoolShort;
    boolean shouldBorrow;
    try {
      do {
        hasResponse = await(response::isDone,
            Clock.now() + (session.isBorrowed ? Timeouts.CHECK_INTERVAL : Timeouts.MAX_SLEEP));
        isPoolShort = !hasResponse && session.isBorrowed && connections.isPoolShort()
            && !session.isPortClosed();
        shouldBorrow = !hasResponse && connections.policy.shouldReplaceOwn(session)
            && !session.isPortClosed();
      } while (!hasResponse && !isPoolShort && !shouldBorrow && !connections.isOutdated());
    } finally {
      if (!hasResponse) {
        mayHold = true;
        session.cancel(response); // a release before its answer would miss a late grant
        cleanupTimeout = response.isDone() ? Timeouts.CLEANUP_TIMEOUT : 0; // the cancel has used up the time
      }
    }
    if (isPoolShort) {
      waits.revokeSlot(position);
    } else if (shouldBorrow) {
      session.markUnusable();
    }
    try {
      return response.isDone() ? response.get() : null;
    } catch (ExecutionException failure) {
      throw failure.getCause() instanceof SQLException error
          ? error : new InDoubt(failure.getCause());
    }
  }

  /** Begins the tenure if the answer is a grant. */
  private boolean handleResponse(Response response) throws SQLException, InterruptedException {
    if (response == null) {
      return false;
    }
    boolean isGranted = response.value() != null;
    mayHold = mayHold || isGranted;
    long sent = response.sent();
    if (isGranted && Clock.now() - sent > timeouts.renewalInterval()) {
      // The grant came at an unknown time since then. A renewal has a better one.
      sent = Clock.now();
      isGranted = (Boolean) executeOnce(sent + timeouts.ttl / 2, Statements.RENEW,
          tenure.array(), tenure.owner, tenure.ttl(), tenure.array());
    }
    if (isGranted) {
      tenure.grant(response.value(), response.statements(), began);
      tenures.hold(tenure, sent);
    } else if (mayHold && !tenure.isSingle()) { // some may be left
      executeOnce(responseDeadline(Clock.now()),
          Statements.RELEASE_SEVERAL, tenure.array(), tenure.owner, null);
    }
    mayHold = isGranted;
    return isGranted;
  }

  private Object executeOnce(long deadline, String statement, Object... values)
      throws SQLException, InterruptedException {
    return tenure.components.calls.use(Purpose.CALL, deadline, timeouts.renewalConnectTimeout(), session -> {
      session.isInterruptible = true;
      return session.execute(deadline, statement, values).value();
    });
  }

  /** Statements whose answers must come by a time. */
  private interface Query<T> {
    T on(Session session, long deadline) throws SQLException;
  }
}

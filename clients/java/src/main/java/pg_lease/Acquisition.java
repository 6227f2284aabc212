package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import pg_lease.Batches.Kind;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.InDoubt;
import pg_lease.Errors.NoFreeConnection;
import pg_lease.Session.Response;

/**
 * Acquires a lease: makes an attempt, waits if the caller wants to, and retries after errors. In a
 * {@link Recovery} period, a scheduled job that does not wait gets a {@link Delay}. It runs in the
 * caller's thread, and needs no lock.
 *
 * <p>Invariant: an acquisition that fails releases whatever the server may have granted, and gives
 * up its {@link Place}. An interrupt ends it within about two seconds, and the release then
 * continues in the background.
 */
final class Acquisition {
  private final Components.Provider provider;
  private final Waits waits;
  private final Tenures tenures;
  private final Tenure tenure;
  private final Timeouts timeouts;
  private final long began = Clock.now();
  private final long waitDeadline;
  private final Caller caller;
  private final Backoff backoff = new Backoff(Timeouts.BACKOFF);
  private final Place place = new Place();
  private Connections connections;
  private Waits.Position position;
  // An attempt comes first, because a wait occupies a connection.
  private boolean shouldAttempt = true;
  private boolean hasAttempted; // The latest attempt still explains a refusal.
  private Recovery recovery; // This period explains the latest refusal, or is null.
  private Delay delay; // The delay is null unless a period has refused a scheduled job.
  private boolean mayHold; // The server may have granted at least one of the names.
  private InDoubt unanswered; // This attempt may be stuck on the server, and block later ones.
  private boolean hasCancelledWait; // The latest response may follow a cancel request.
  private long warnAt = began + Timeouts.DEADLOCK_WARNING_DELAY;
  private long inDoubtDeadline;
  private boolean hasReconnected;
  private boolean hasResponded; // The server has responded to an attempt since the last error.
  private long cleanupTimeout = Timeouts.CLEANUP_TIMEOUT;

  Acquisition(Components.Provider provider, Waits waits, Tenures tenures, Tenure tenure,
      Caller caller) {
    this.provider = provider;
    this.waits = waits;
    this.tenures = tenures;
    this.tenure = tenure;
    this.caller = caller;
    timeouts = tenure.timeouts;
    waitDeadline = began + timeouts.waitTimeout;
    tenure.requestedAt = began;
  }

  /**
   * Returns false if the lease did not become available in time, or if the run is not due.
   *
   * @param run null without the option once or oncePer
   * @throws NotAcquired instead of returning false, if the caller is {@link Caller#ACQUIRE}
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
        query(Purpose.CALL, (session, until) ->
            session.execute(until, Sql.CHECK_KEEP, Statements.interval(tenure.keep)));
      }
      if (timeouts.waitTimeout > 0) {
        joinQueue();
      }
      boolean isGranted = retry(this::attemptOrWait);
      boolean isScheduled = caller == Caller.TASK || run != null && run.isPeriodic();
      if (!isGranted && recovery != null && isScheduled && timeouts.waitTimeout == 0) {
        isGranted = attemptAfterDelay(run);
      }
      waits.checkOpen();
      if (!isGranted && unanswered != null && !isRefusalExplained(run)) {
        mayHold = true;
        throw Errors.forCaller(unanswered);
      }
      if (!isGranted) {
        reportRefusal();
      }
      isHeld = isGranted;
      return isHeld;
    } catch (InterruptedException error) {
      isInterrupted = true;
      throw error;
    } finally {
      if (!isHeld && mayHold) {
        releasePossibleGrant(isInterrupted);
      } else if (!isHeld && place.mayExist) {
        tenures.giveUpPlace(tenure);
        Background.endsBy(tenure.ended,
            Clock.now() + (isInterrupted ? cleanupTimeout : Timeouts.GIVE_UP_TIMEOUT));
      } else if (!isHeld) {
        tenures.remove(tenure);
      }
      if (position != null) {
        waits.leave(position);
      }
    }
  }

  private boolean attemptAfterDelay(Runs run) throws SQLException, InterruptedException {
    recovery.warnOfDelay(tenure);
    delay = new Delay(tenure, run, waits, this::query, began);
    while (delay.awaitAttempt(recovery)) {
      tenure.requestedAt = Clock.now();
      if (retry(this::attemptOrWait)) {
        delay.shortenKeep();
        return true;
      }
    }
    recovery = null; // The job is skipped because of another holder.
    return false;
  }

  /** Returns whether the server shows a reason for the refusal other than an own attempt. */
  private boolean isRefusalExplained(Runs run) throws InterruptedException {
    long until = responseDeadline(Clock.now());
    try {
      return (Boolean) executeOnce(until, Sql.IS_TAKEN, tenure.array(), tenure.owner)
          || run != null && !useOnce(Purpose.RUN, until, run::isDue);
    } catch (SQLException _) {
      Interruption.check();
      return false;
    }
  }

  private void reportRefusal() throws SQLException {
    if (caller == Caller.ACQUIRE) {
      throw recovery != null ? recovery.notAcquired(tenure) : new NotAcquired("not available: "
          + String.join(", ", tenure.names) + " (query the view leases to see if it is held)",
          null);
    }
    if (recovery != null && caller == Caller.JOB) {
      throw recovery.failure(tenure);
    }
    if (recovery != null) {
      recovery.warnOfRefusal(tenure, connections.source);
    }
  }

  private void releasePossibleGrant(boolean isInterrupted) {
    tenure.stop();
    if (isInterrupted) {
      tenures.releaseAfter(CompletableFuture.completedFuture(null), tenure, /* wasUsed= */ false);
      Background.endsBy(tenure.ended, Clock.now() + cleanupTimeout);
    } else {
      tenures.release(tenure, /* wasUsed= */ false);
    }
  }

  /** Sends statements that change nothing, and retries them after the same errors as a wait. */
  private <T> T query(Purpose purpose, Delay.Query<T> statements)
      throws SQLException, InterruptedException {
    Connections.Use<T> use = session -> {
      try {
        session.isInterruptible = true;
        return statements.on(session, responseDeadline(Clock.now()));
      } catch (SQLException error) {
        if (session.mustNotWait && Errors.has(error, Errors.LOCKED)) {
          // Retry for as long as another session would have waited for the lock.
          inDoubtDeadline = began + timeouts.attemptTimeout();
        }
        throw error;
      }
    };
    return retry(() ->
        tenure.components.calls.use(purpose, connectDeadline(), connections.connectSeconds, use));
  }

  /** Switches to the pool's current user, whose transactions will have to pass the fence. */
  private void followUser() {
    if (connections.isOutdated()) {
      tenures.add(tenure, provider.current());
      connections.addTenures(-1); // The tenure now counts for the new user.
      connections = tenure.components.connections;
    }
  }

  /**
   * Returns whether this looks like an application request, and its pool has provided no connection
   * since the call began. Such requests may have checked out the whole pool themselves, so their
   * waits must time out.
   */
  private boolean isStarved() {
    return connections.source.isBorrowing && connections.lastUse < began
        && (caller == Caller.LOCK || Pool.isInSpringTransaction());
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
    // A short wait does not shorten the timeout of the first connection.
    return Math.max(Math.max(waitDeadline, firstDeadline),
        now + timeouts.renewalConnectTimeout() * Timeouts.SECOND);
  }

  private long responseDeadline(long sent) {
    long latest = timeouts.waitTimeout == 0 ? Timeouts.NEVER : Math.max(waitDeadline, sent);
    return Math.min(sent + timeouts.attemptTimeout(), latest + Timeouts.WAIT_SLACK);
  }

  private void joinQueue() throws InterruptedException {
    Deadlocks.warnIfNested(tenures, tenure);
    position = waits.join(tenure.names);
    shouldAttempt = position.isFirst;
    await(() -> position.isFirst, waitDeadline);
  }

  private boolean await(BooleanSupplier condition, long deadline) throws InterruptedException {
    if (warnAt < deadline && !waits.await(condition, warnAt)) {
      warnAt = Timeouts.NEVER;
      Deadlocks.warnAfterLongWait(tenures, tenure);
    }
    return waits.await(condition, deadline);
  }

  /** Retries a step until the wait ends, or for longer while an attempt is in doubt. */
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
        // An idle session may be on a standby, because there was no primary when it was opened.
        if ((Errors.isDroppedRole(error) || Errors.has(error, "25006")) && !hasReconnected) {
          hasReconnected = true;
          continue;
        }
        if (error instanceof InDoubt inDoubt && mayHold) {
          unanswered = inDoubt;
        }
        if (error instanceof InDoubt && inDoubtDeadline <= waitDeadline) {
          inDoubtDeadline = now + timeouts.inDoubtTimeout();
        }
        long deadline =
            delay != null ? delay.retryDeadline : Math.max(waitDeadline, inDoubtDeadline);
        if (error instanceof NoFreeConnection && isStarved()) {
          deadline = Math.min(deadline, began + connections.connectTimeout);
        }
        if (Errors.isPermanent(error) || now >= deadline
            || !connections.source.hasConnected && Errors.isAuthError(error.getCause())) {
          throw Errors.forCaller(error);
        }
        boolean wasReachable = hasResponded || error instanceof InDoubt;
        if (wasReachable && now - started > Timeouts.BACKOFF_RESET_DELAY) {
          backoff.reset(); // This is a new outage.
        }
        hasResponded = false;
        hasAttempted = false;
        long retryAt = backoff.next("acquire " + tenure.title(), error, deadline);
        if (delay != null) {
          waits.sleep(retryAt);
        } else {
          await(() -> false, retryAt);
        }
      }
    }
  }

  private boolean attemptOrWait() throws SQLException, InterruptedException {
    do {
      followUser();
      // After an error, an attempt may have to inspect a connection before the call can wait.
      Statements statements = connections.statements.get();
      boolean isAttempt = shouldAttempt || statements == null || Clock.now() >= waitDeadline;
      shouldAttempt = false;
      hasCancelledWait = false;
      if (handleResponse(isAttempt ? attempt(Kind.TRY) : waitOrPoll(statements))) {
        return true;
      }
      // Only an attempt shows a recovery period, which an error may have begun or a wait outlasted.
    } while (Clock.now() < waitDeadline || !hasAttempted);
    return false;
  }

  private Response waitOrPoll(Statements statements) throws SQLException, InterruptedException {
    boolean mayPoll = statements.mayPoll(tenure);
    boolean mustPoll = mayPoll && statements.prefersPolling() && !waits.hasExplicitLimit;
    if (!mustPoll && waits.requestSlot(position)) {
      return waitOnServer();
    }
    long next = mayPoll ? place.pollAt : Place.nextMultiple(Timeouts.POLL_INTERVAL);
    await(() -> false, Math.min(waitDeadline, next));
    return mayPoll ? poll() : attempt(Kind.RETRY);
  }

  private Response poll() throws SQLException, InterruptedException {
    place.mayExist = true;
    Response response = attempt(Kind.POLL);
    place.handlePosition(response.position() instanceof Number reported ? reported.intValue() : 0);
    return response;
  }

  private Response attempt(Kind kind) throws SQLException, InterruptedException {
    Batches.Call call = new Batches.Call(kind, tenure, tenure.names.getFirst(), tenure.ttl(),
        connectDeadline(), this::responseDeadline);
    try {
      Response response = tenure.components.batches.execute(call,
          session -> sendAttempt(session, call));
      hasAttempted = true;
      return response;
    } catch (InDoubt error) {
      mayHold = true;
      throw error;
    } finally {
      if (call.isAbandoned) {
        call.ifGranted(() -> tenures.releaseLateGrant(tenure));
      }
    }
  }

  private Response sendAttempt(Session session, Batches.Call call) throws SQLException {
    long deadline = responseDeadline(Clock.now());
    session.isInterruptible = true;
    try {
      // The poll's batch may have failed because the role has just lost the privilege.
      if (call.kind == Kind.POLL && session.statements(deadline).mayPoll(tenure)) {
        return call.poll(session, deadline);
      }
      return session.execute(deadline, tenure.isSingle() ? Sql.TRY_ONE : Sql.TRY_ALL,
          tenure.subject(), tenure.owner, tenure.ttl());
    } catch (SQLException error) {
      if (error instanceof InDoubt && Thread.currentThread().isInterrupted()) {
        releaseAgainAt(deadline);
      }
      if (timeouts.waitTimeout == 0 || !Errors.has(error, "42501")) {
        throw error;
      }
      // A role may have the privilege for lease_acquire, but not for lease_try.
      Recovery period = session.execute(deadline, Sql.RECOVERY_LEFT).recovery();
      Response response = ServerWait.send(session, tenure, deadline, Duration.ZERO);
      return new Response(response.value(), response.sent(), response.statements(), period, null);
    }
  }

  /**
   * An interrupted attempt may reach the server after the first release, so a second one follows.
   */
  private void releaseAgainAt(long deadline) {
    Alarm.at(deadline, () -> Background.run(() -> {
      if (!waits.isClosed) {
        tenures.releaseLateGrant(tenure);
      }
    }));
  }

  /** Waits in the server's queue. Returns null if the wait was cut short and has to start again. */
  private Response waitOnServer() throws SQLException, InterruptedException {
    hasAttempted = hasAttempted && recovery == null;
    long deadline = Math.min(connectDeadline(), Clock.now() + (connections.source.isBorrowing
        ? Timeouts.WAITER_BORROW_TIMEOUT : connections.connectTimeout));
    ServerWait wait = new ServerWait(tenure, waits, position, waitDeadline, this::await);
    try {
      return connections.use(Purpose.WAIT, deadline, connections.connectSeconds, session -> {
        session.keepAlive();
        session.isInterruptible = true;
        if (waits.needsSpareCheck()) {
          waits.setHasSpare(session.hasSpareConnections(responseDeadline(Clock.now())));
        }
        return wait.run(session);
      });
    } catch (SQLException error) {
      boolean isAborted = Errors.has(error, "57014"); // A statement_timeout is not an outage.
      mayHold = mayHold || isAborted || error instanceof InDoubt;
      if (error instanceof NoFreeConnection || Errors.has(error.getCause(), "53300")
          || connections.mayHideFullPrimary(error)) {
        waits.revokeSlot(position);
      } else if (!isAborted) {
        throw error;
      }
      return null;
    } finally {
      if (wait.isCancelled) {
        mayHold = true;
        hasCancelledWait = true;
        // The caller does not wait again if cancelling has already timed out.
        cleanupTimeout = wait.hasCancelTimedOut ? 0 : Timeouts.CLEANUP_TIMEOUT;
      }
      if (wait.unanswered != null) {
        unanswered = wait.unanswered;
      }
    }
  }

  /** Begins the tenure and returns true if the response is a grant. */
  private boolean handleResponse(Response response) throws SQLException, InterruptedException {
    if (response == null) {
      return false;
    }
    hasResponded = true;
    boolean isGranted = response.value() != null;
    mayHold = mayHold || isGranted;
    recovery = isGranted ? null : response.recovery();
    if (recovery != null) { // No attempt outlasts the crash or failover that has begun the period.
      unanswered = null;
    }
    if (isGranted && delay != null && !delay.acceptsGrant()) {
      return false;
    }
    long sent = response.sent();
    if (isGranted && (hasCancelledWait || Clock.now() - sent > timeouts.lateGrantAge())) {
      // The grant may be almost as old as the request, so a renewal restarts the TTL. The renewal
      // also waits for a synchronous standby, which a cancelled grant may not have reached.
      sent = Clock.now();
      isGranted = renew(sent + timeouts.confirmTimeout(), response.value());
    }
    if (isGranted) {
      tenure.grant(response.value(), response.statements(), began);
      tenures.hold(tenure, sent);
    } else if (mayHold && !tenure.isSingle() && (response.value() != null || !place.mayExist)) {
      // Some of the names may still be held. After a refusal, that is too unlikely to give up a
      // place for it, as the release would.
      executeOnce(responseDeadline(Clock.now()),
          Sql.RELEASE_ALL, tenure.array(), tenure.owner, null, null);
    }
    mayHold = isGranted;
    return isGranted;
  }

  private boolean renew(long deadline, Object granted) throws SQLException, InterruptedException {
    List<Object> tokens = granted instanceof Object[] several ? List.of(several) : List.of(granted);
    return (Boolean) executeOnce(deadline, Sql.RENEW,
        tenure.array(), tenure.owner, tenure.ttl(), Statements.array(tokens));
  }

  private Object executeOnce(long deadline, Sql statement, Object... values)
      throws SQLException, InterruptedException {
    return useOnce(Purpose.CALL, deadline,
        (session, until) -> session.execute(until, statement, values).value());
  }

  private <T> T useOnce(Purpose purpose, long deadline, Delay.Query<T> statements)
      throws SQLException, InterruptedException {
    int seconds = timeouts.renewalConnectTimeout();
    return tenure.components.calls.use(purpose, deadline, seconds, session -> {
      session.isInterruptible = true;
      return statements.on(session, deadline);
    });
  }

  /** The call of the application. */
  enum Caller {
    /** A job of run(), which a recovery period delays if it has oncePer, and otherwise fails. */
    JOB,
    /** A task of ShedLock, which a recovery period delays. */
    TASK,
    TRY_ACQUIRE,
    /** Waits indefinitely by default, and throws instead of returning no lease. */
    ACQUIRE,
    /** Unlike a leader, it may have a connection of the pool checked out while it waits. */
    LOCK
  }
}

package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import pg_lease.Batches.Kind;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.Crowded;
import pg_lease.Errors.Unanswered;
import pg_lease.Session.Answer;

/**
 * Takes a lease in the caller's thread: tries, waits, and asks again after an error.
 *
 * <p>Invariant: an acquisition that fails releases what the server may have granted. An interrupt
 * ends it within about two seconds, and the release then goes on in the background.
 */
final class Acquisition {
  private final Logins logins;
  private final Waits waits;
  private final Tenures tenures;
  private final Tenure tenure;
  private final Timeouts timeouts;
  private final long began = Clock.now();
  private final long until;
  private final boolean isRequest;
  private final Outage outage = new Outage(Timeouts.BACKOFF);
  private Connections connections; // of the tenure's Login
  private Waits.Place place;
  private boolean shouldTry = true; // before a wait, which needs a connection of its own
  private boolean mayHold; // one of the names, for all that the server has answered
  private long warnAt = began + Timeouts.DEADLOCK_WARNING_DELAY;
  private long doubtUntil;
  private boolean hasMetDroppedRole;
  private long cleanupWait = Timeouts.CLEANUP_TIMEOUT;

  /** A request, unlike a leader, may have a connection of the pool while it waits. */
  Acquisition(Logins logins, Waits waits, Tenures tenures, Tenure tenure, boolean isRequest) {
    this.logins = logins;
    this.waits = waits;
    this.tenures = tenures;
    this.tenure = tenure;
    this.isRequest = isRequest;
    timeouts = tenure.timeouts;
    until = began + timeouts.waitTimeout;
  }

  /**
   * Returns false if the lease was not available within the wait, or if the run is not due.
   *
   * @param run null: the work is no run
   */
  boolean take(Runs run) throws SQLException, InterruptedException {
    boolean isHeld = false;
    boolean isInterrupted = false;
    tenures.add(tenure, logins.current());
    connections = tenure.login.connections;
    try {
      if (run != null && !ask(Purpose.RUN, run::isDue)) {
        return false;
      }
      if (tenure.keep != null) {
        ask(Purpose.CALL, (session, limit) -> session.ask(limit, Statements.CHECK_KEEP,
            tenure.names.get(0), tenure.owner, Statements.interval(tenure.keep)));
      }
      if (timeouts.waitTimeout > 0) {
        awaitTurn();
      }
      boolean isGranted = persist(this::compete);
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
      if (place != null) {
        waits.leave(place);
      }
    }
  }

  private void releasePossibleGrant(boolean isInterrupted) {
    tenure.stop();
    if (isInterrupted) {
      tenures.releaseAfter(CompletableFuture.completedFuture(null), tenure, false);
      Background.endsBy(tenure.gone, Clock.now() + cleanupWait);
    } else {
      tenures.release(tenure, false);
    }
  }

  /** Sends statements that change nothing. They outlast the same errors as the wait does. */
  private <T> T ask(Purpose purpose, Question<T> question)
      throws SQLException, InterruptedException {
    Connections.Use<T> use = session -> {
      try {
        session.isInterruptible = true;
        return question.on(session, answerBy(Clock.now()));
      } catch (SQLException error) {
        if (session.mustNotWait && Errors.has(error, Errors.LOCKED)) {
          doubtUntil = began + timeouts.attemptTimeout(); // as long as another session would have waited
        }
        throw error;
      }
    };
    return persist(
        () -> tenure.login.calls.use(purpose, connectBy(), connections.loginSeconds, use));
  }

  /** Goes on as the application's current user, whose transactions are going to pass the fence. */
  private void followLogin() {
    if (connections.isOutdated()) {
      tenures.move(tenure, logins.current());
      connections = tenure.login.connections;
    }
  }

  /**
   * Returns whether a request depends on a pool that has given no connection since the call. Such
   * requests may have all connections themselves, so their waits must end.
   */
  private boolean isStarved() {
    return connections.source.isBorrowing && connections.lastUse < began
        && (isRequest || Pool.isInSpringTransaction());
  }

  private long connectBy() {
    if (timeouts.waitTimeout == 0) {
      return Timeouts.NEVER;
    }
    long now = Clock.now();
    long loginEnds = began + connections.connectTime;
    if (isStarved()) {
      return Math.max(loginEnds, now + Timeouts.SHARE_DELAY);
    }
    // A short wait does not shorten the first login.
    return Math.max(Math.max(until, loginEnds), now + timeouts.renewalConnectTimeout() * Timeouts.SECOND);
  }

  private long answerBy(long sent) {
    return Math.min(sent + timeouts.attemptTimeout(),
        timeouts.waitTimeout == 0 ? Timeouts.NEVER : Math.max(until, sent) + Timeouts.WAIT_SLACK);
  }

  private void awaitTurn() throws InterruptedException {
    for (String name : tenure.names) {
      Tenure other = tenures.find(name);
      if (other != null && other.taker == tenure.taker) {
        Log.warn("this thread waits for " + other.title() + ", which it has taken itself:"
            + " only Leases.lock() is reentrant", null);
      }
    }
    place = waits.join(tenure.names);
    shouldTry = place.isFirst;
    await(() -> place.isFirst, until);
  }

  private boolean await(BooleanSupplier condition, long time) throws InterruptedException {
    if (warnAt < time && !waits.await(condition, warnAt)) {
      warnAt = Timeouts.NEVER;
      warnOfDeadlock();
    }
    return waits.await(condition, time);
  }

  /** Two holders that wait for each other both renew, so their waits would last in silence. */
  private void warnOfDeadlock() {
    Tenure held = tenures.otherOfTaker(tenure);
    Tenure kept = tenures.keptByFence();
    if (held != null) {
      Log.warn("this thread holds " + held.title() + ", and has waited 10 s for " + tenure.title()
          + ": if two holders wait for each other, take the leases as one list of names", null);
    } else if (kept != null) {
      Log.warn("this thread keeps " + kept.title() + " by the fence of its open transaction, and"
          + " has waited 10 s for " + tenure.title() + ": if this is a deadlock, take all leases of"
          + " the transaction once, as one list of names", null);
    }
  }

  /** Repeats a step after errors, during the wait and for a while after a lost answer. */
  private <T> T persist(Interruption.Step<T, SQLException> step)
      throws SQLException, InterruptedException {
    while (true) {
      waits.checkOpen();
      followLogin();
      long asked = Clock.now();
      try {
        return step.run();
      } catch (SQLException error) {
        waits.checkOpen();
        long now = Clock.now();
        if (Errors.isOfDroppedRole(error) && !hasMetDroppedRole) {
          hasMetDroppedRole = true;
          continue;
        }
        if (error instanceof Unanswered && doubtUntil <= until) {
          doubtUntil = now + timeouts.inDoubtTimeout();
        }
        long limit = Math.max(until, doubtUntil);
        if (error instanceof Crowded && isStarved()) {
          limit = Math.min(limit, began + connections.connectTime);
        }
        if (Errors.isFinal(error) || now >= limit
            || !connections.source.hasConnected && Errors.isLoginRefusal(error)) {
          throw Errors.forCaller(error);
        }
        if (error instanceof Unanswered && now - asked > Timeouts.BACKOFF_RESET_DELAY) {
          outage.end(); // the server was there until now
        }
        await(() -> false, outage.next("take " + tenure.title(), error, limit));
      }
    }
  }

  private boolean compete() throws SQLException, InterruptedException {
    do {
      followLogin();
      boolean isTry = shouldTry || Clock.now() >= until;
      shouldTry = false;
      if (accept(isTry ? tryOnce(Kind.TRY) : waits.seat(place) ? waitOnServer() : poll())) {
        return true;
      }
    } while (Clock.now() < until);
    return false;
  }

  private Answer tryOnce(Kind kind) throws SQLException, InterruptedException {
    Batches.Call call = new Batches.Call(kind, tenure, tenure.names.get(0), tenure.ttl(),
        connectBy(), this::answerBy);
    try {
      return tenure.login.batches.ask(call, this::askToTry);
    } catch (Unanswered error) {
      mayHold = true;
      throw error;
    } finally {
      if (call.isAbandoned) {
        call.ifGranted(() -> tenures.releaseLateGrant(tenure));
      }
    }
  }

  private Answer askToTry(Session session) throws SQLException {
    String subject = tenure.subject();
    String owner = tenure.owner;
    long limit = answerBy(Clock.now());
    session.isInterruptible = true;
    try {
      return tenure.isSingle()
          ? session.ask(limit, Statements.TRY, subject, owner, subject, owner, tenure.ttl())
          : session.ask(limit, Statements.TRY_ALL, subject, owner, tenure.ttl());
    } catch (SQLException error) {
      if (error instanceof Unanswered && Thread.currentThread().isInterrupted()) {
        releaseAgainAt(limit);
      }
      if (timeouts.waitTimeout == 0 || !Errors.has(error, "42501")) {
        throw error;
      }
      // A role may have the right to wait, but not to try.
      return askToWait(session, limit, Duration.ZERO);
    }
  }

  /** A try that an interrupt has cut short may reach the server after the first release. */
  private void releaseAgainAt(long time) {
    Alarm.at(time, () -> Background.run(() -> {
      if (!waits.isClosed()) {
        tenures.releaseLateGrant(tenure);
      }
    }));
  }

  private Answer askToWait(Session session, long limit, Duration wait) throws SQLException {
    return session.ask(limit, tenure.isSingle() ? Statements.ACQUIRE : Statements.ACQUIRE_ALL,
        tenure.subject(), tenure.owner, tenure.ttl(), Statements.interval(wait));
  }

  /** All threads poll at the same moments, so that their tries share statements. */
  private Answer poll() throws SQLException, InterruptedException {
    await(() -> false, Math.min(until, (Clock.now() / Timeouts.POLL_INTERVAL + 1) * Timeouts.POLL_INTERVAL));
    return tryOnce(Kind.POLL);
  }

  /** Returns null if the wait has ended without an answer, and has to go on. */
  private Answer waitOnServer() throws SQLException, InterruptedException {
    long limit = Math.min(connectBy(),
        Clock.now() + (connections.source.isBorrowing ? Timeouts.WAITER_BORROW_TIMEOUT : connections.connectTime));
    try {
      return connections.use(Purpose.WAIT, limit, connections.loginSeconds, this::waitOn);
    } catch (SQLException error) {
      boolean isCancelled = Errors.has(error, "57014"); // statement_timeout is no outage
      mayHold = mayHold || isCancelled || error instanceof Unanswered;
      if (error instanceof Crowded || Errors.has(error.getCause(), "53300")) {
        waits.unseat(place);
      } else if (!isCancelled) {
        throw error;
      }
      return null;
    }
  }

  /** Another thread sends the statement, because the driver does not react to an interrupt. */
  private Answer waitOn(Session session) throws SQLException, InterruptedException {
    session.keepAlive();
    session.isInterruptible = true;
    if (waits.needsRoom()) {
      waits.noteRoom(session.hasRoom(answerBy(Clock.now())));
    }
    long sent = Clock.now();
    long left = Math.max(until - sent, 0);
    CompletableFuture<Answer> answer = Background.start(() -> askToWait(session,
        sent + left + Timeouts.WAIT_SLACK, timeouts.waitTimeout == Timeouts.NEVER ? null : Duration.ofNanos(left)));
    answer.whenComplete((value, error) -> place.wake());
    boolean isAnswered = false;
    boolean isPoolShort;
    boolean prefersLoan;
    try {
      do {
        isAnswered = await(answer::isDone,
            Clock.now() + (session.isBorrowed ? Timeouts.CHECK_INTERVAL : Timeouts.MAX_SLEEP));
        isPoolShort = !isAnswered && session.isBorrowed && connections.isPoolShort()
            && !session.isPortClosed();
        prefersLoan = !isAnswered && connections.source.prefersLoanTo(session)
            && !session.isPortClosed();
      } while (!isAnswered && !isPoolShort && !prefersLoan && !connections.isOutdated());
    } finally {
      if (!isAnswered) {
        mayHold = true;
        session.cancel(answer); // a release before its answer would miss a late grant
        cleanupWait = answer.isDone() ? Timeouts.CLEANUP_TIMEOUT : 0; // the cancel has used up the time
      }
    }
    if (isPoolShort) {
      waits.unseat(place);
    } else if (prefersLoan) {
      session.spoil();
    }
    try {
      return answer.isDone() ? answer.get() : null;
    } catch (ExecutionException failure) {
      throw failure.getCause() instanceof SQLException error
          ? error : new Unanswered(failure.getCause());
    }
  }

  /** Begins the tenure if the answer is a grant. */
  private boolean accept(Answer answer) throws SQLException, InterruptedException {
    if (answer == null) {
      return false;
    }
    boolean isGranted = answer.value() != null;
    mayHold = mayHold || isGranted;
    long sent = answer.sent();
    if (isGranted && Clock.now() - sent > timeouts.renewalInterval()) {
      // The grant came at an unknown time since then. A renewal has a better one.
      sent = Clock.now();
      isGranted = (Boolean) askOnce(sent + timeouts.ttl / 2, Statements.RENEW,
          tenure.array(), tenure.owner, tenure.ttl(), tenure.array());
    }
    if (isGranted) {
      tenure.grant(answer.value(), answer.statements(), began);
      tenures.hold(tenure, sent);
    } else if (mayHold && !tenure.isSingle()) { // some may be left
      askOnce(answerBy(Clock.now()),
          Statements.RELEASE_SEVERAL, tenure.array(), tenure.owner, null);
    }
    mayHold = isGranted;
    return isGranted;
  }

  private Object askOnce(long limit, String statement, Object... values)
      throws SQLException, InterruptedException {
    return tenure.login.calls.use(Purpose.CALL, limit, timeouts.renewalConnectTimeout(), session -> {
      session.isInterruptible = true;
      return session.ask(limit, statement, values).value();
    });
  }

  /** Statements whose answers must come by a time. */
  private interface Question<T> {
    T on(Session session, long until) throws SQLException;
  }
}

package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import pg_lease.Session.Unanswered;

/**
 * Takes a lease in the caller's thread: tries, waits, and asks again after an error.
 *
 * <p>Invariant: a claim that fails releases what the server may have granted.
 */
final class Claim {
  private static final long DOUBT_TIME = 5 * Times.SECOND; // to learn whether a try got the lease
  private static final long SLACK = 5 * Times.SECOND; // for the answer to a wait, after its end
  private static final long CANCEL_TIME = 2 * Times.SECOND; // of a wait that is given up

  private final Parts parts;
  private final Holding holding;
  private final Times times;
  private final long until;
  private final Outage outage = new Outage(500);
  private Waits.Place place;
  private boolean shouldTry = true; // before a wait, which needs a connection of its own
  private boolean mayHold; // one of the names, for all that the server has answered
  private long doubtUntil;

  Claim(Parts parts, Holding holding) {
    this.parts = parts;
    this.holding = holding;
    times = holding.times;
    until = Clock.now() + times.patience;
  }

  /** Returns false if the lease was not available within the wait. */
  boolean take() throws SQLException, InterruptedException {
    boolean isHeld = false;
    try {
      if (holding.keep != null) {
        ask(Statements.CHECK_KEEP, holding.names.get(0), holding.owner,
            Statements.interval(holding.keep));
      }
      if (times.patience > 0) {
        awaitTurn();
      }
      boolean isGranted = persist(this::compete);
      parts.waits.checkOpen();
      isHeld = isGranted;
      return isHeld;
    } finally {
      if (!isHeld && mayHold) {
        holding.stop();
        parts.release(holding, false);
      }
      if (place != null) {
        parts.waits.leave(place);
      }
    }
  }

  /** Sends a statement that changes nothing. It outlasts the same errors as the wait does. */
  Object ask(String statement, Object... values) throws SQLException, InterruptedException {
    return persist(() -> parts.calls.use(connectBy(), times, false,
        session -> session.ask(answerBy(), statement, values)));
  }

  private long connectBy() {
    return times.patience == 0 ? Times.NEVER
        : Math.max(until, Clock.now() + times.connect() * Times.SECOND);
  }

  private long answerBy() {
    long now = Clock.now();
    return Math.min(now + times.answer(),
        times.patience == 0 ? Times.NEVER : Math.max(until, now) + SLACK);
  }

  private void awaitTurn() throws InterruptedException {
    for (String name : holding.names) {
      Holding other = parts.holdings.find(name);
      if (other != null && other.taker == holding.taker) {
        Log.warn("this thread waits for " + other.title() + ", which it has taken itself:"
            + " only Leases.lock() is reentrant", null);
      }
    }
    place = parts.waits.join(holding.names);
    shouldTry = place.isFirst;
    parts.waits.await(() -> place.isFirst, until);
  }

  /** Repeats a step after errors, during the wait and for a while after a lost answer. */
  private <T> T persist(Interruption.Step<T, SQLException> step)
      throws SQLException, InterruptedException {
    while (true) {
      parts.waits.checkOpen();
      long began = Clock.now();
      try {
        return step.run();
      } catch (SQLException error) {
        parts.waits.checkOpen(); // an interrupt closes the socket of a virtual thread
        if (error instanceof Unanswered && doubtUntil <= until) {
          doubtUntil = Clock.now() + Math.min(times.ttl, DOUBT_TIME);
        }
        long limit = Math.max(until, doubtUntil);
        if (Errors.isFinal(error) || Clock.now() >= limit
            || !parts.sessions.hasConnected && Errors.isLoginRefusal(error)) {
          throw Errors.forCaller(error);
        }
        if (error instanceof Unanswered && Clock.now() - began > Times.SECOND) {
          outage.end(); // the server was there until now
        }
        parts.waits.await(() -> false, outage.next("wait for " + holding.title(), error, limit));
      }
    }
  }

  private boolean compete() throws SQLException, InterruptedException {
    do {
      boolean isTry = shouldTry || Clock.now() >= until;
      shouldTry = false;
      if (isTry ? tryOnce() : parts.waits.seat(place) ? waitOnServer() : poll()) {
        return true;
      }
    } while (Clock.now() < until);
    return false;
  }

  private boolean tryOnce() throws SQLException, InterruptedException {
    return parts.calls.use(connectBy(), times, false, session -> {
      long sent = Clock.now();
      try {
        return accept(session, sent, askToTry(session));
      } catch (Unanswered error) {
        mayHold = true;
        throw error;
      }
    });
  }

  private Object askToTry(Session session) throws SQLException {
    String subject = holding.subject();
    String owner = holding.owner;
    try {
      return holding.isSingle()
          ? session.ask(answerBy(), Statements.TRY, subject, owner, subject, owner, holding.ttl())
          : session.ask(answerBy(), Statements.TRY_ALL, subject, owner, holding.ttl());
    } catch (SQLException error) {
      if (times.patience == 0 || !Errors.has(error, "42501")) {
        throw error;
      }
      // A role may have the right to wait, but not to try.
      return askToWait(session, answerBy(), Duration.ZERO);
    }
  }

  private Object askToWait(Session session, long limit, Duration wait) throws SQLException {
    return session.ask(limit, holding.isSingle() ? Statements.ACQUIRE : Statements.ACQUIRE_ALL,
        holding.subject(), holding.owner, holding.ttl(), Statements.interval(wait));
  }

  private boolean poll() throws SQLException, InterruptedException {
    if (!holding.isSingle()) {
      parts.waits.await(() -> false, Math.min(until, Clock.now() + Polls.PAUSE));
      return tryOnce();
    }
    CompletableFuture<Boolean> result = parts.polls.add(holding);
    try {
      parts.waits.await(result);
    } finally {
      if (!parts.polls.withdraw(holding)) {
        mayHold = !Background.endsBy(result, Clock.now() + CANCEL_TIME) || result.join();
      }
    }
    return mayHold && tryOnce();
  }

  /** Another thread sends the statement, because the driver does not react to an interrupt. */
  private boolean waitOnServer() throws SQLException, InterruptedException {
    try (Session session = parts.sessions.take(connectBy(), times.connect(), false)) {
      session.keepAlive();
      long sent = Clock.now();
      long left = Math.max(until - sent, 0);
      CompletableFuture<Object> answer = Background.start(() -> askToWait(session,
          sent + left + SLACK, times.patience == Times.NEVER ? null : Duration.ofNanos(left)));
      try {
        parts.waits.await(answer);
      } catch (InterruptedException | RuntimeException end) {
        mayHold = true;
        cancel(session, answer);
        throw end;
      }
      return accept(session, sent, answer.get());
    } catch (ExecutionException failure) {
      SQLException error = failure.getCause() instanceof SQLException cause
          ? cause : new Unanswered(failure.getCause());
      boolean isTimeout = Errors.has(error, "57014"); // statement_timeout is no outage
      mayHold = mayHold || isTimeout || error instanceof Unanswered;
      if (isTimeout) {
        return false;
      }
      throw error;
    }
  }

  /** Cancels a wait and reads its answer. A release before that would miss a late grant. */
  private static void cancel(Session session, CompletableFuture<?> answer) {
    long limit = Clock.now() + CANCEL_TIME;
    // The server ignores a request that comes before the statement.
    while (!answer.isDone() && Clock.now() < limit) {
      Background.endsBy(session.cancel(), limit);
      Background.endsBy(answer, Math.min(limit, Clock.now() + 200 * Times.MILLISECOND));
    }
  }

  /** Begins the holding if the answer is a grant. The session can then become the reserve. */
  private boolean accept(Session session, long asked, Object tokens) throws SQLException {
    boolean isGranted = tokens != null;
    mayHold = mayHold || isGranted;
    long sent = asked;
    if (isGranted && Clock.now() - asked > times.renewal()) {
      // The grant came at an unknown time since then. A renewal has a better one.
      sent = Clock.now();
      isGranted = (Boolean) session.ask(sent + times.ttl / 2, Statements.RENEW,
          holding.array(), holding.owner, holding.ttl(), holding.array());
    }
    if (isGranted) {
      holding.statements = session.statements;
      holding.setTokens(tokens);
      parts.hold(holding, sent);
    } else if (mayHold && !holding.isSingle()) { // some may be left
      session.ask(answerBy(), Statements.RELEASE_SEVERAL, holding.array(), holding.owner, null);
    }
    mayHold = isGranted;
    return isGranted;
  }
}

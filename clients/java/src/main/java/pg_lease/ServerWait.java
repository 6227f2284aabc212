package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import pg_lease.Errors.InDoubt;
import pg_lease.Session.Response;

/**
 * Blocks once in the server's queue for an {@link Acquisition}. It runs in the caller's thread, and
 * needs no lock. Another thread sends the statement, because the driver ignores an interrupt.
 *
 * <p>Invariant: a wait that ends without a response cancels its statement. The server may still
 * have granted the lease, so the acquisition reads {@link #isCancelled}, also after an exception.
 */
final class ServerWait {
  boolean isCancelled;
  boolean hasCancelTimedOut;
  InDoubt unanswered; // This is null unless the statement may still be running.

  private final Tenure tenure;
  private final Waits waits;
  private final Waits.Position position;
  private final long waitDeadline;
  private final Await await;

  ServerWait(Tenure tenure, Waits waits, Waits.Position position, long waitDeadline, Await await) {
    this.tenure = tenure;
    this.waits = waits;
    this.position = position;
    this.waitDeadline = waitDeadline;
    this.await = await;
  }

  /** Sends the statement in the current thread. A wait of null has no limit. */
  static Response send(Session session, Tenure tenure, long deadline, Duration wait)
      throws SQLException {
    Sql statement = tenure.isSingle() ? Sql.WAIT_ONE : Sql.WAIT_ALL;
    return session.execute(deadline, statement, tenure.subject(), tenure.owner, tenure.ttl(),
        Statements.interval(wait));
  }

  /** Waits for the response, unless the session is needed elsewhere. Returns null if none came. */
  Response run(Session session) throws SQLException, InterruptedException {
    Connections connections = tenure.components.connections;
    long sent = Clock.now();
    long left = Math.max(waitDeadline - sent, 0);
    Duration wait = tenure.timeouts.waitTimeout == Timeouts.NEVER ? null : Duration.ofNanos(left);
    CompletableFuture<Response> response =
        Background.start(() -> send(session, tenure, sent + left + Timeouts.WAIT_SLACK, wait));
    response.whenComplete((_, _) -> position.wake());
    boolean hasResponse = false;
    boolean isPoolShort;
    boolean shouldBorrow;
    try {
      do {
        hasResponse = await.until(response::isDone,
            Clock.now() + (session.isBorrowed ? Timeouts.CHECK_INTERVAL : Timeouts.MAX_SLEEP));
        isPoolShort = !hasResponse && session.isBorrowed && connections.poolWatch.isPoolShort()
            && !session.isPortClosed();
        shouldBorrow = !hasResponse && connections.policy.shouldReplaceOwn(session)
            && !session.isPortClosed();
      } while (!hasResponse && !isPoolShort && !shouldBorrow && !connections.isOutdated());
    } finally {
      if (!hasResponse) {
        isCancelled = true;
        session.cancel(response); // A release before the response would miss a late grant.
        hasCancelTimedOut = !response.isDone();
      }
    }
    if (isPoolShort) {
      waits.revokeSlot(position);
    } else if (shouldBorrow) {
      session.isUnusable = true;
    }
    if (!response.isDone()) {
      unanswered = new InDoubt(sent);
      return null;
    }
    try {
      return response.get();
    } catch (ExecutionException failure) {
      throw failure.getCause() instanceof SQLException error
          ? error : new InDoubt(failure.getCause());
    }
  }

  /** How the caller's thread sleeps. */
  interface Await {
    /** Returns false if the deadline comes before the condition holds. */
    boolean until(BooleanSupplier condition, long deadline) throws InterruptedException;
  }
}

package pg_lease;

import java.sql.SQLException;
import java.util.function.LongSupplier;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.InDoubt;

/**
 * Sends the statements that record runs, whose table can be locked for a long time by VACUUM FULL
 * or an upgrade. Each object serves one statement in one thread, which blocks until it is done.
 *
 * <p>Invariant: a locked table occupies a connection for at most two seconds. After that, the
 * statements of all runs fail at the lock and are retried, so other calls and renewals continue.
 */
final class Records {
  private final Backoff backoff = new Backoff(Timeouts.SHORT_BACKOFF);
  private final Tenure tenure;
  private final LongSupplier deadline;
  private boolean seemsLocked; // An earlier attempt at this statement has met the lock.
  private boolean isInDoubt; // An earlier attempt at this statement got no response.

  /** Prepares for one statement. The deadline may move while the statement is retried. */
  Records(Tenure tenure, LongSupplier deadline) {
    this.tenure = tenure;
    this.deadline = deadline;
  }

  /** Retries a statement until the server responds or the deadline passes. */
  Object executeWithRetry(Sql statement, Object... values)
      throws SQLException, InterruptedException {
    return tenure.components.calls.retry(deadline, this::nextAttempt,
        () -> executeOnce(/* mustNotWait= */ false, statement, values));
  }

  /**
   * Retries the start of a run. A start that is in doubt may have used up an attempt of the run, so
   * it is sent once more after an interrupt. If that succeeds, the interrupt stays pending.
   */
  Object executeStart(Sql statement, Object... values)
      throws SQLException, InterruptedException {
    try {
      return executeWithRetry(statement, values);
    } catch (InterruptedException interrupt) {
      if (!isInDoubt) {
        throw interrupt;
      }
      try {
        Object attempt =
            Interruption.defer(() -> executeOnce(/* mustNotWait= */ true, statement, values));
        Thread.currentThread().interrupt();
        return attempt;
      } catch (SQLException error) {
        interrupt.addSuppressed(error);
        throw interrupt;
      }
    }
  }

  /** Sends a statement once. It also refuses to wait for a lock if the table seems to be locked. */
  Object executeOnce(boolean mustNotWait, Sql statement, Object... values)
      throws SQLException, InterruptedException {
    Calls calls = tenure.components.calls;
    long until = Math.min(deadline.getAsLong(), Clock.now() + tenure.timeouts.attemptTimeout());
    return calls.use(Purpose.RUN, until, tenure.timeouts.renewalConnectTimeout(), session -> {
      long sent = Clock.now();
      session.mustNotWait |= mustNotWait || seemsLocked || sent < calls.runsLockedUntil;
      long responseDeadline =
          session.mustNotWait ? until : Math.min(until, sent + Timeouts.RECORD_LOCK_TIMEOUT);
      try {
        return session.execute(responseDeadline, statement, values).value();
      } catch (SQLException error) {
        isInDoubt |= error instanceof InDoubt;
        // A lock may be the reason why the response has timed out.
        if (error instanceof InDoubt && Clock.now() >= responseDeadline
            || Errors.has(error, Errors.LOCKED, "57014") && !mustNotWait) {
          seemsLocked = true;
          calls.runsLockedUntil = Clock.now() + Timeouts.LOCKED_TABLE_WINDOW;
        }
        throw error;
      }
    });
  }

  private long nextAttempt(SQLException error) {
    if (backoff.errors == 0) {
      Log.warn("could not yet record the run of " + tenure.title() + ", retrying: "
          + Errors.oneLine(error), null);
    }
    return backoff.next(deadline.getAsLong());
  }
}

package pg_lease;

import java.sql.SQLException;
import java.util.function.LongSupplier;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.InDoubt;

/**
 * Sends the statements that record runs, whose table can be locked for a long time by VACUUM FULL
 * or an upgrade. Any thread may call it, and blocks until its statement is done.
 *
 * <p>Invariant: a locked table occupies a connection for at most two seconds. After that, the
 * statements of all runs fail at the lock and are retried, so other calls and renewals continue.
 */
final class Records {
  private final Calls calls;
  private volatile long lockedUntil = Long.MIN_VALUE;

  Records(Calls calls) {
    this.calls = calls;
  }

  /** Retries a statement until the server responds, or until the deadline, which may move. */
  Object executeWithRetry(Tenure tenure, LongSupplier deadline, String statement, Object... values)
      throws SQLException, InterruptedException {
    Attempts attempts = new Attempts(tenure, deadline, statement, values);
    return calls.retry(deadline, attempts::nextAttempt, () -> attempts.send(false));
  }

  /** Sends a statement once, and fails if it would have to wait for a lock. */
  Object executeOnce(Tenure tenure, long until, String statement, Object... values)
      throws SQLException, InterruptedException {
    return new Attempts(tenure, () -> until, statement, values).send(true);
  }

  private final class Attempts {
    private final Backoff backoff = new Backoff(Timeouts.SHORT_BACKOFF);
    private final Tenure tenure;
    private final LongSupplier deadline;
    private final String statement;
    private final Object[] values;
    private boolean hasFailed;
    private boolean seemsLocked;

    Attempts(Tenure tenure, LongSupplier deadline, String statement, Object[] values) {
      this.tenure = tenure;
      this.deadline = deadline;
      this.statement = statement;
      this.values = values;
    }

    Object send(boolean mustNotWait) throws SQLException, InterruptedException {
      long until = Math.min(deadline.getAsLong(), Clock.now() + tenure.timeouts.attemptTimeout());
      return calls.use(Purpose.RUN, until, tenure.timeouts.renewalConnectTimeout(), session -> {
        long sent = Clock.now();
        session.mustNotWait |= mustNotWait || seemsLocked || sent < lockedUntil;
        long responseDeadline =
            session.mustNotWait ? until : Math.min(until, sent + Timeouts.RECORD_LOCK_TIMEOUT);
        try {
          return session.execute(responseDeadline, statement, values).value();
        } catch (SQLException error) {
          // A lock may be the reason why the response has timed out.
          if (error instanceof InDoubt && Clock.now() >= responseDeadline
              || Errors.has(error, Errors.LOCKED, "57014") && !mustNotWait) {
            seemsLocked = true;
            lockedUntil = Clock.now() + Timeouts.LOCKED_TABLE_WINDOW;
          }
          throw error;
        }
      });
    }

    private long nextAttempt(SQLException error) {
      if (!hasFailed) {
        hasFailed = true;
        Log.warn("the record of the run of " + tenure.title() + " waits: " + Errors.oneLine(error),
            null);
      }
      return backoff.next(deadline.getAsLong());
    }
  }
}

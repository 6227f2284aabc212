package pg_lease;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;
import pg_lease.Connections.Purpose;

/**
 * Delays a scheduled job until the end of a {@link Recovery} period, and decides whether it still
 * has to run then. It runs in the caller's thread, and needs no lock.
 *
 * <p>Invariant: of the machines that a period has delayed, only one runs the job, however late the
 * others wake. A job with oncePer has the record of its run for that. A ShedLock task has none, so
 * it is skipped if anyone has acquired or released its lease since it was due.
 */
final class Delay {
  long retryDeadline; // The job is retried through an outage until this time.

  private final Tenure tenure;
  private final Runs run; // The run is null for a ShedLock task.
  private final Waits waits;
  private final Queries queries;
  private final long dueAt;
  private Row beforeAttempt;

  Delay(Tenure tenure, Runs run, Waits waits, Queries queries, long dueAt) {
    this.tenure = tenure;
    this.run = run;
    this.waits = waits;
    this.queries = queries;
    this.dueAt = dueAt;
  }

  /**
   * Sleeps until the next attempt, or returns false if the job is skipped.
   *
   * @param recovery the period that explains the latest refusal, or null
   */
  boolean awaitAttempt(Recovery recovery) throws SQLException, InterruptedException {
    long now = Clock.now();
    retryDeadline = Math.max(now, recovery == null ? now : recovery.end())
        + Timeouts.DELAY_OUTAGE_TIMEOUT;
    if (recovery != null) {
      sleep(Math.min(recovery.end(), now + Timeouts.RECOVERY_CHECK_INTERVAL));
    }
    if (run == null) {
      // If this machine freezes during a read, an older change can look new, so it reads twice.
      return recovery != null && (isUnchanged() || isUnchanged()) || skipTask();
    }
    if (recovery != null) {
      return true;
    }
    boolean shouldWait = queries.send(Purpose.RUN, (session, until) ->
        run.shouldWait(session, until, Duration.ofNanos(Clock.now() - dueAt)));
    if (shouldWait) {
      sleep(Clock.now() + Timeouts.DELAY_POLL_INTERVAL);
    }
    return shouldWait;
  }

  /** Sleeps without a reserved session. */
  private void sleep(long until) throws InterruptedException {
    Connections connections = tenure.components.connections;
    connections.addTenures(-1);
    try {
      waits.sleep(until);
    } finally {
      connections.addTenures(1);
    }
  }

  private boolean isUnchanged() throws SQLException, InterruptedException {
    beforeAttempt = queries.send(Purpose.CALL, this::read);
    return beforeAttempt.unchangedSeconds * Timeouts.SECOND > Clock.now() - dueAt;
  }

  private boolean skipTask() {
    Log.warn("the delayed task of " + tenure.title() + " is skipped: the lease was held in the"
        + " meantime", null);
    return false;
  }

  /**
   * Returns whether the job may use the lease that it has just been granted. Any amount of time can
   * have passed between the last read and the attempt.
   */
  boolean acceptsGrant() throws SQLException, InterruptedException {
    if (run != null) {
      return true;
    }
    long until = Clock.now() + tenure.timeouts.attemptTimeout();
    Row now = Row.orUnused(tenure.components.calls
        .executeWithRetry(until, tenure.timeouts, Sql.LEASE_HISTORY, tenure.subject()));
    boolean wasReleased = beforeAttempt.isHeld && now.takeovers == beforeAttempt.takeovers;
    return now.grants <= beforeAttempt.grants + 1 && !wasReleased;
  }

  /** Shortens the option keep, which counts from the grant and would cover the job's next tick. */
  void shortenKeep() {
    Duration keep = tenure.keep;
    if (keep != null && keep.compareTo(Timeouts.MIN_DELAYED_KEEP) > 0) {
      Duration rest = keep.minusNanos(Clock.now() - dueAt);
      boolean isTooShort = rest.compareTo(Timeouts.MIN_DELAYED_KEEP) < 0;
      tenure.keep = isTooShort ? Timeouts.MIN_DELAYED_KEEP : rest;
    }
  }

  private Row read(Session session, long until) throws SQLException {
    Statements statements = session.statements(until);
    try {
      return Row.orUnused(session.execute(until, Sql.LEASE_HISTORY, tenure.subject()).value());
    } catch (SQLException error) {
      throw Errors.has(error, "42501") ? statements.refusalOfView(error) : error;
    }
  }

  /** Sends statements that change nothing, and retries them through an outage. */
  interface Queries {
    <T> T send(Purpose purpose, Query<T> query) throws SQLException, InterruptedException;
  }

  /** Statements whose responses are due by a deadline. */
  interface Query<T> {
    T on(Session session, long until) throws SQLException;
  }

  /** What the view leases shows about the lease. */
  record Row(boolean isHeld, long grants, long takeovers, double unchangedSeconds) {
    static Row of(ResultSet row) throws SQLException {
      return new Row(row.getString("state").equals("held"), row.getLong("grants"),
          row.getLong("takeovers"), row.getDouble("unchanged_seconds"));
    }

    /** A name that nobody has used has no row. */
    private static Row orUnused(Object result) {
      return Objects.requireNonNullElse((Row) result,
          new Row(false, 0, 0, Double.POSITIVE_INFINITY));
    }
  }
}

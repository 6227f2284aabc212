package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A lease that is held, or several that were taken together. They are lost as soon as one of them
 * is lost. A try statement with this resource releases them at the end.
 */
public final class Lease implements AutoCloseable {
  // After these SQLSTATEs, the statement is rolled back. Other errors can come after the commit.
  private static final String[] ROLLED_BACK =
      {"0A", "22", "25006", "40001", "40P01", "42", Errors.LOCKED};

  final Tenure tenure;

  private final Tenures tenures;
  private final Runs run; // null without the option once or oncePer
  private final Object handingOver = new Object();
  private final AtomicBoolean isEnding = new AtomicBoolean();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  Lease(Tenures tenures, Tenure tenure, Runs run) {
    this.tenures = tenures;
    this.tenure = tenure;
    this.run = run;
  }

  /** Returns the name of the lease. Several leases have names(). */
  public String name() {
    if (!tenure.isSingle()) {
      throw new IllegalStateException(
          "several leases have no single name and token: use names() and tokens()");
    }
    return tenure.names.get(0);
  }

  /** Returns the names of all leases, sorted. */
  public List<String> names() {
    return tenure.names;
  }

  /** Returns the owner in the view leases. Each lease that is taken has its own. */
  public String owner() {
    return tenure.owner;
  }

  /** Returns the fencing token, which is larger than all earlier ones of this lease. */
  public long token() {
    return tenure.tokens.get(name());
  }

  /** Returns the fencing tokens of all leases, by name. */
  public Map<String, Long> tokens() {
    return tenure.tokens;
  }

  /** Returns the key of the run, or null without the option once or oncePer. */
  public String runKey() {
    return run == null ? null : run.key;
  }

  /** Returns the number of this attempt at the key, from 1. Without a key it is 0. */
  public int runAttempt() {
    return run == null ? 0 : run.attempt;
  }

  /** Returns whether the work has to stop. Reads the clock, and does not wait. */
  public boolean lost() {
    return tenure.isLost() || tenure.isStopped();
  }

  /**
   * Call this before each step that cannot be undone. Reads the clock, and does not wait.
   *
   * @throws Lost if the work has to stop
   */
  public void check() {
    if (lost()) {
      throw loss(null);
    }
  }

  /**
   * Waits for that time.
   *
   * @throws Lost as soon as the lease is lost
   */
  public void sleep(Duration duration) throws InterruptedException {
    long until = Clock.now() + Timeouts.nanoseconds(duration);
    check();
    for (long left; (left = until - Clock.now()) > 0; check()) {
      try {
        tenure.stopSignal.await(Math.min(left, Timeouts.MAX_SLEEP), TimeUnit.NANOSECONDS);
      } catch (InterruptedException error) {
        check(); // perhaps because of the loss
        throw error;
      }
    }
  }

  /**
   * Runs a function once, in a separate thread, if the lease is lost before the work ends. This can
   * end a long statement: {@code lease.onLost(statement::cancel)}. On a busy machine, that thread
   * can start after the expiry. The interrupt of run() needs no new thread, so it comes in time.
   */
  public void onLost(Reaction reaction) {
    tenure.onLost(reaction);
  }

  /**
   * Lets the transaction of a connection commit only before the next owner gets the lease. Call it
   * first in the transaction that writes.
   *
   * @throws Lost if the lease is lost
   */
  public void fence(Connection db) throws SQLException {
    passFence("fence()", db, Statements.FENCE,
        tenure.array(), Statements.array(tokens().values()));
  }

  /**
   * Fences the transaction of a connection, and records the success of the run in it. So its writes
   * commit at most once for the key. After a rollback, the run has not succeeded.
   *
   * @throws Lost if the lease is lost
   */
  public void finish(Connection db) throws SQLException {
    if (run == null) {
      throw new IllegalStateException("finish() needs the option once or oncePer");
    }
    run.isFinishedByCaller = true; // also if the call fails, and the work goes on after its rollback
    passFence("finish()", db, Statements.RUN_FINISH_BY_CALLER, name(), token(), true, null);
  }

  private void passFence(String call, Connection db, String statement, Object... values)
      throws SQLException {
    check();
    if (db.getAutoCommit()) {
      throw new SQLException(
          call + " needs a transaction, but the connection is in autocommit mode", "25P01");
    }
    try {
      tenure.fenced = new Tenure.Fenced(Session.driverOf(db), (String) query(db, statement, values));
    } catch (SQLException error) {
      throw unlessLost(error);
    }
  }

  /** Throws Lost if the error is that of a fence. Otherwise returns the error. */
  private SQLException unlessLost(SQLException error) {
    if (Errors.has(error, "LEASE")) {
      tenure.lose(Roles.explainFence(tenure, error));
      throw loss(error);
    }
    return error;
  }

  private Object query(Connection db, String statement, Object... values) throws SQLException {
    return Session.firstValue(db, tenure.statements.text(statement), values);
  }

  /**
   * Sets a text that all roles can read in the view leases until the tenure ends. Null removes the
   * text. The connection needs the role that has taken the lease, but no transaction.
   *
   * @throws Lost if the lease is lost
   */
  public void setNote(Connection db, String note) throws SQLException {
    check();
    if (query(db, Statements.SET_NOTE, tenure.array(), owner(), note) != null) {
      tenure.lose("it has ended, or belongs to another role");
      throw loss(null);
    }
  }

  /** Gives the lease to the first process in the queue, like the method below. */
  public boolean handOver(Connection db) throws SQLException {
    return handOver(db, null);
  }

  /**
   * Gives the lease to another owner. Call it between two steps of the work. After true, the work
   * has to stop, and run() and close() report no loss.
   *
   * @param db in autocommit mode, with the role that has taken the lease
   * @param successor null: the first process in the queue
   * @return false if the lease is still held: no process waits, or the server has just recovered
   * @throws Lost if the lease had ended, or if the outcome is unknown. The call waits for the
   *     answer for one ttl, at most 10 seconds, and then closes the connection.
   * @throws SQLException if the call has changed nothing
   */
  public boolean handOver(Connection db, String successor) throws SQLException {
    if (!tenure.isSingle()) {
      throw new IllegalStateException("several leases cannot be handed over");
    }
    synchronized (handingOver) {
      check();
      if (!db.getAutoCommit() || Session.isInTransaction(db)) {
        throw new SQLException("handOver() needs autocommit mode and no transaction", "25001");
      }
      Object outcome = null;
      long sent = Clock.now();
      tenure.beginHandOver();
      try {
        outcome = sendHandOver(db, successor);
      } catch (SQLException | RuntimeException error) {
        if (Errors.has(error, ROLLED_BACK)) {
          throw error;
        }
        tenure.lose("it may have been handed over: " + Errors.oneLine(error));
        throw loss(error);
      } finally {
        tenure.endHandOver("handed over".equals(outcome), sent);
      }
      if ("ended".equals(outcome)) {
        tenure.lose("it has ended, or belongs to another role");
      }
      if (tenure.isLost()) {
        throw loss(null);
      }
      if (tenure.isHandedOver) {
        tenures.remove(tenure);
      }
      return tenure.isHandedOver;
    }
  }

  /** Returns the outcome. The driver closes the connection if there is no answer in time. */
  private Object sendHandOver(Connection db, String successor) throws SQLException {
    int timeout = db.getNetworkTimeout();
    db.setNetworkTimeout(Runnable::run, (int) (tenure.timeouts.attemptTimeout() / Timeouts.MILLISECOND));
    try {
      return query(db, Statements.HAND_OVER,
          name(), owner(), successor, token(), name(), owner(), token());
    } finally {
      if (!db.isClosed()) {
        db.setNetworkTimeout(Runnable::run, timeout);
      }
    }
  }

  /**
   * Releases the lease. If the transaction of fence() or finish() is still open, the call returns
   * at once, and the release follows that transaction. Other fences delay it by up to 0.2 seconds.
   *
   * @throws Lost if the lease was lost before
   * @throws IllegalStateException with once or oncePer, before {@link #finish}
   */
  public void release() {
    if (run != null && !run.isFinishedByCaller && !lost()) {
      throw new IllegalStateException("the lease of a run cannot be released before finish()");
    }
    end();
    if (tenure.isLost()) {
      throw loss(null);
    }
  }

  /** Calls release(). */
  @Override
  public void close() {
    release();
  }

  /** Runs the work, and releases the lease. Returns false if its run is no longer due. */
  <E extends Exception> boolean runAndRelease(Leases.Work<E> work)
      throws E, SQLException, InterruptedException {
    try {
      if (run != null && !startRun()) {
        return false;
      }
      runCallback(work);
      if (run != null) {
        finishRun();
      }
    } catch (Exception error) {
      end();
      if (tenure.isLost() && !(error instanceof Lost)) {
        error.addSuppressed(loss(null));
      }
      throw error;
    } finally {
      end();
    }
    if (run == null || !run.hasSucceeded) {
      release();
    }
    return true;
  }

  private <E extends Exception> void runCallback(Leases.Work<E> work) throws E {
    Interruption interruption = new Interruption(this);
    try {
      work.run(this);
    } catch (Throwable error) {
      if (run != null) {
        run.fail(error);
      }
      if (error instanceof Exception && interruption.explains(error)) {
        throw loss(error);
      }
      if (!(tenure.isHandedOver && error instanceof Lost lost && lost.lease == this)) {
        throw error;
      }
    } finally {
      interruption.end();
    }
  }

  private boolean startRun() throws SQLException, InterruptedException {
    try {
      return run.start();
    } catch (SQLException error) {
      throw unlessLost(error);
    }
  }

  private void finishRun() throws SQLException {
    if (tenure.isLost()) {
      run.fail(loss(null)); // the work may have stopped early
      return;
    }
    if (run.isFinishedByCaller || tenure.isHandedOver) {
      tenure.ended.thenRun(run::warnUnlessRecorded); // the release follows the work's transaction
      return;
    }
    tenure.stop(); // the renewals go on
    try {
      run.succeed();
    } catch (SQLException error) {
      if (Clock.now() >= tenure.expiry && !Errors.has(error, "LEASE")) {
        tenure.lose("it has expired before its run was recorded");
      }
      throw unlessLost(error);
    }
  }

  /** Releases the lease once, also after a loss, and waits for the reactions to the loss. */
  void end() {
    if (isEnding.getAndSet(true)) {
      ended.join();
      return;
    }
    try {
      final long until = Clock.now() + Timeouts.LOST_RELEASE_TIMEOUT;
      List<CompletableFuture<?>> reactions = tenure.stop();
      if (run != null && !run.failureRecord.isDone()) {
        tenures.releaseAfter(run.failureRecord, tenure, true);
      } else if (!tenure.isHandedOver) {
        tenures.release(tenure, run == null || run.attempt > 0);
      }
      // What a reaction uses may be gone afterwards.
      reactions.forEach(reaction -> Background.endsBy(reaction, until));
    } finally {
      ended.complete(null);
    }
  }

  /** Releases the lease. After that time, the release goes on in the background. */
  void endBy(long time) {
    tenure.stop();
    Background.run(this::end);
    Background.endsBy(ended, time);
  }

  void keep(Duration time) {
    tenure.keep = time;
  }

  void stopRenewing() {
    tenure.components.renewer.remove(tenure);
  }

  /** Sets another ttl after stopRenewing(). An error is a loss, because the ttl may be shorter. */
  void renewOnce(Duration ttl) {
    Timeouts timeouts = new Timeouts(ttl, Duration.ZERO, null);
    long sent = Clock.now();
    long until = sent + Math.min(timeouts.attemptTimeout(), timeouts.timeUntilLoss());
    tenure.timeouts = timeouts;
    Calls calls = tenure.components.calls;
    try {
      if ((Boolean) Interruption.defer(() -> calls.executeWithRetry(until, timeouts, Statements.RENEW,
          tenure.array(), owner(), tenure.ttl(), tenure.array()))) {
        tenure.handleRenewal(sent);
      } else {
        tenure.handleRefusedRenewal(null);
      }
    } catch (SQLException error) {
      tenure.lose(Errors.oneLine(error));
    }
  }

  Lost loss(Throwable cause) {
    String end = tenure.isHandedOver ? "it was handed over" : "it was released";
    String reason = tenure.isLost() ? tenure.lossReason() : end;
    return new Lost(this, "lost " + tenure.title() + ": " + reason, cause);
  }

  /** What to do when the lease is lost. */
  public interface Reaction {
    void run() throws Exception;
  }
}

package pg_lease;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Objects;
import java.util.function.Supplier;
import pg_lease.Acquisition.Caller;
import pg_lease.Connections.Purpose;

/**
 * Runs a periodic job whenever the server says that it is due, and sleeps in between.
 *
 * <p>Invariant: only the application interrupts the thread of the loop. A thread has one interrupt
 * flag, which cannot tell a cancellation from a lost lease, and which a job may clear or set. Each
 * attempt therefore runs in a new thread, while the loop waits for it and passes an interrupt on.
 */
final class Schedule {
  private final Components.Provider provider;
  private final Waits waits;
  private final Tenures tenures;
  private final Supplier<Tenure> newTenure;
  private final Tenure template; // This has the name and the timeouts, and is never acquired.
  private final Runs.Plan plan;
  private final Timing timing;
  private final Leases.Work<?> job;

  // Only the thread of the loop uses these fields.
  private String openKey;
  private String lastWarning;
  private String lastError;
  private long backoff;
  private boolean hasStarted; // A pass has succeeded, so no error ends the loop from now on.

  Schedule(Components.Provider provider, Waits waits, Tenures tenures, Supplier<Tenure> newTenure,
      Runs.Plan plan, Timing timing, Leases.Work<?> job) {
    this.provider = provider;
    this.waits = waits;
    this.tenures = tenures;
    this.newTenure = newTenure;
    template = newTenure.get();
    this.plan = plan;
    this.timing = timing;
    this.job = Objects.requireNonNull(job);
  }

  /** Returns once the Leases object is closed, or the JVM shuts down. */
  void run() throws SQLException, InterruptedException {
    waits.checkOpen();
    try {
      while (true) {
        long pause = pass();
        waits.sleep(Clock.now() + pause);
      }
    } catch (IllegalStateException error) {
      if (!isShuttingDown()) {
        throw error;
      }
    }
  }

  private boolean isShuttingDown() {
    return waits.isClosed || Exit.hasBegun();
  }

  /** Asks the server, and makes an attempt if the job is due. Returns the time to sleep. */
  private long pass() throws SQLException, InterruptedException {
    Next next;
    try {
      next = askServer();
    } catch (SQLException | RuntimeException error) {
      return handleError(error);
    }
    openKey = next.openKey;
    if (next.warning != null && !next.warning.equals(lastWarning)) {
      Log.warn(next.warning, null);
    }
    lastWarning = next.warning;
    if (next.isDue) {
      return attempt(next.key);
    }
    handleSuccess();
    return (long) (next.seconds * Timeouts.SECOND);
  }

  private Next askServer() throws SQLException, InterruptedException {
    Components components = provider.current();
    int seconds = components.connections.connectSeconds;
    try {
      return (Next) components.calls.use(Purpose.RUN, Timeouts.NEVER, seconds, session -> {
        session.isInterruptible = true;
        return session.execute(Clock.now() + template.timeouts.attemptTimeout(), Sql.SCHEDULE_NEXT,
            template.subject(), plan.every(), plan.zone(), plan.startOrZero(), plan.attempts(),
            timing.retryAfter, timing.within, openKey).value();
      });
    } catch (SQLException error) {
      if (Errors.has(error, "42883")) {
        throw new SQLException("schedule needs lease 1.12 or later: run ALTER EXTENSION lease"
            + " UPDATE, or the current lease-hosted-plain.sql", "42704", error);
      }
      throw Errors.forCaller(error);
    }
  }

  /** Returns the time to sleep after the attempt. */
  private long attempt(String key) throws SQLException, InterruptedException {
    Attempt attempt = new Attempt(key);
    attempt.runInNewThread();
    if (attempt.number > 0 && attempt.error != null) {
      Log.error("attempt " + attempt.number + " of key \"" + key + "\" of " + template.title()
          + " has failed: " + Errors.message(attempt.error), attempt.error);
    }
    Interruption.check();
    if (attempt.number > 0) {
      handleSuccess();
      return 0;
    }
    if (attempt.error != null) {
      return handleError(attempt.error);
    }
    lastError = null;
    return nextBackoff();
  }

  private void handleSuccess() {
    hasStarted = true;
    lastError = null;
    backoff = 0;
  }

  /** Returns the time to sleep after an error that did not come from the job. */
  private long handleError(Throwable error) throws SQLException, InterruptedException {
    waits.checkOpen(); // An interrupt or close() may have caused the error.
    if (!hasStarted && error instanceof SQLException failure && isPermanent(failure)) {
      throw failure;
    }
    String message = Errors.oneLine(error);
    if (!message.equals(lastError) && !isShuttingDown()) {
      Log.warn("could not schedule " + template.title() + ", retrying: " + message, null);
    }
    lastError = message;
    return nextBackoff();
  }

  private boolean isPermanent(SQLException error) {
    return Errors.isBadRequest(error)
        || Errors.isAuthError(error) && !provider.current().connections.source.hasConnected;
  }

  private long nextBackoff() {
    backoff = Math.clamp(2 * backoff, Timeouts.SCHEDULE_BACKOFF, Timeouts.MAX_SCHEDULE_BACKOFF);
    return backoff;
  }

  /** One attempt at a key. The loop reads its outcome after its thread has exited. */
  private final class Attempt {
    int number; // The number is 0 unless the attempt has started.
    Throwable error;

    private final String key;
    private volatile boolean isCancelled;

    Attempt(String key) {
      this.key = key;
    }

    /** Waits for the attempt even after an interrupt, which stays pending. */
    void runInNewThread() {
      Thread loop = Thread.currentThread();
      Thread.Builder builder = loop.isVirtual() ? Thread.ofVirtual() : Thread.ofPlatform();
      try {
        Thread thread = builder.name(loop.getName()).start(this::run);
        Interruption.defer(() -> join(thread));
      } catch (OutOfMemoryError noThreadLeft) {
        error = noThreadLeft;
      }
    }

    private Void join(Thread thread) throws InterruptedException {
      try {
        thread.join();
        return null;
      } catch (InterruptedException interrupt) {
        isCancelled = true;
        thread.interrupt();
        throw interrupt;
      }
    }

    private void run() {
      Tenure tenure = newTenure.get(); // The thread that creates a tenure counts as its holder.
      Runs run = new Runs(tenure, plan, key, timing);
      try {
        if (new Acquisition(provider, waits, tenures, tenure, Caller.JOB).acquire(run)) {
          new Lease(tenures, tenure, run).runAndRelease(lease -> {
            job.run(lease);
            if (isCancelled && !run.isFinishedByCaller) { // The job may have stopped early.
              throw new InterruptedException();
            }
          });
        }
      } catch (Throwable failure) {
        error = failure;
      }
      number = run.attempt;
    }
  }

  /** The options that only a schedule has, as the server reads them. Each may be null. */
  record Timing(String retryAfter, String within) {
    static final Timing NONE = new Timing(null, null);
  }

  /** The result of SCHEDULE_NEXT. */
  record Next(boolean isDue, String key, double seconds, String warning, String openKey) {
    static Next of(ResultSet row) throws SQLException {
      return new Next(row.getBoolean("due"), row.getString("key"), row.getDouble("seconds"),
          row.getString("warning"), row.getString("open_key"));
    }
  }
}

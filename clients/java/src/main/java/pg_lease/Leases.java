package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Period;
import java.time.ZoneId;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;
import pg_lease.Acquisition.Caller;

/**
 * Acquires leases in one database. Create one object, and share it between all threads.
 *
 * <p>Use {@code run} to run a job while holding a lease, {@link #schedule} for a periodic job,
 * {@code acquire} with try-with-resources, or {@link #lock} for a
 * {@link java.util.concurrent.locks.Lock}. The library renews each lease in the background. If you
 * pass a list of names, you get all of them or none.
 *
 * <p>All leases share a few connections, which you can limit with {@link LeaseSettings}. Database
 * errors are thrown as the driver's SQLException. Warnings go to the System.Logger named
 * {@code pg_lease}.
 *
 * <p>pgjdbc ignores PGHOST and PGPORT. For slow connections, raise its {@code connectTimeout}. A
 * PGSimpleDataSource needs {@code socketTimeout} to get past a frozen server. If your pool lists
 * several hosts, set {@code targetServerType}. Only the library's own connections default to
 * {@code preferPrimary}.
 *
 * <p>Use {@code -XX:+ExitOnOutOfMemoryError}, because a full heap can stop renewals. On the module
 * path, add {@code requires jdk.net} to get TCP keepalive. Tomcat's warning about leaked threads is
 * harmless, because they exit soon after {@link #close}.
 */
public final class Leases implements AutoCloseable {
  final Tenures tenures = new Tenures();

  private final Components.Provider provider;
  private final Waits waits;
  private final Events events;

  /**
   * Connects with a JDBC URL. Connections are opened when they are first needed.
   *
   * @param url a URL as for DriverManager, such as {@code jdbc:postgresql://host/database}
   * @param user the user, or null to use the one in the URL
   * @param password the password, or null to use the one in the URL or the password file
   */
  public Leases(String url, String user, String password) {
    this(url, user, password, new LeaseSettings());
  }

  /**
   * Connects like {@link #Leases(String, String, String)}, with custom settings.
   */
  public Leases(String url, String user, String password, LeaseSettings settings) {
    this(Source.of(url, user, password), settings);
  }

  /**
   * Connects through your pool or another data source. Close this object before you close the pool.
   *
   * <p>With a HikariDataSource, the library copies the pool's settings and opens its own
   * connections. It borrows from the pool only after connecting has failed or was slow, or under a
   * tight CONNECTION LIMIT, of which less than half would be free with the pool fully connected.
   *
   * <p>With any other data source, each call borrows a connection, and one stays borrowed while a
   * lease is held or awaited. The library borrows on its own threads, so the data source must not
   * depend on a request's ThreadLocal. If it does, pass the plain pool behind it. Instead of
   * passing Spring's AbstractRoutingDataSource, create a Leases object for each database, or a job
   * can be skipped, or with an InheritableThreadLocal, run twice.
   */
  public Leases(DataSource source) {
    this(source, new LeaseSettings());
  }

  /**
   * Connects like {@link #Leases(DataSource)}, with custom settings.
   */
  public Leases(DataSource source, LeaseSettings settings) {
    this(new Pool(source), settings);
  }

  /** Calls your function for each new connection, for example to use a rotating password. */
  public Leases(Connector connector) {
    this(connector, new LeaseSettings());
  }

  /**
   * Connects like {@link #Leases(Connector)}, with custom settings.
   */
  public Leases(Connector connector, LeaseSettings settings) {
    this(Source.of(connector), settings);
  }

  private Leases(Source source, LeaseSettings settings) {
    provider = new Components.Provider(source, settings.connections);
    waits = new Waits(settings.waits, source::defaultWaits);
    events = new Events(settings.listener);
  }

  /**
   * Runs a job if the lease is available now. See {@link #run(String, Options, Work)}.
   */
  public <E extends Exception> boolean run(String name, Duration ttl, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(name, new Options(ttl), work);
  }

  /**
   * Runs a job if all leases are available now. See {@link #run(String, Options, Work)}.
   */
  public <E extends Exception> boolean run(List<String> names, Duration ttl, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(names, new Options(ttl), work);
  }

  /**
   * Acquires the lease, runs your job in this thread, and releases the lease. If the lease is lost
   * in the meantime, the thread is interrupted.
   *
   * <p>After a failover, the server grants no leases for a while. A job with {@code oncePer} and no
   * {@link Options#waitFor} sleeps until this recovery period ends. Any other job fails as in an
   * outage, unless its wait outlasts the period. For a daily or monthly job, use
   * {@link #schedule}, which also survives an outage or a deployment.
   *
   * <p>With {@code once} or {@code oncePer}, this returns only after the success has been recorded.
   * If the job throws, this waits up to 5 seconds for the failure to be recorded, after which the
   * record and the release continue in the background.
   *
   * @return false if the job was skipped, because another owner holds the lease, or because the run
   *     has already succeeded or has no attempts left
   * @throws SQLException if the server is unavailable. In a recovery period, its SQLSTATE is 57P03.
   * @throws Lost if the lease was lost before the job finished
   * @throws E if the job throws it. Use {@link Lost#behind} to see whether the lease was also lost.
   */
  public <E extends Exception> boolean run(String name, Options options, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(List.of(name), options, work);
  }

  /**
   * Runs a job while holding several leases. See {@link #run(String, Options, Work)}.
   */
  public <E extends Exception> boolean run(List<String> names, Options options, Work<E> work)
      throws E, SQLException, InterruptedException {
    Objects.requireNonNull(work);
    Lease lease = acquireOrNull(names, options, Caller.JOB);
    return lease != null && lease.runAndRelease(work);
  }

  /**
   * Runs a job once per period, on one of the processes that call this. <b>If the current period
   * has not had its run, as with a new job, the job starts immediately.</b>
   *
   * <p>This blocks, so give it a thread. It returns after {@link #close}, or once the JVM shuts
   * down. A failed or lost attempt is logged, and any process retries it after
   * {@link Options#retryAfter}. Outages are logged and retried too.
   *
   * <p>Each attempt runs in a new thread, which is virtual if this one is, so the job does not see
   * this thread's ThreadLocals. A lost lease interrupts only the job's thread. If you interrupt
   * this thread, it interrupts the job, waits for it, and records the attempt as failed.
   *
   * @param options need {@code oncePer} and {@code attempts}, and must not have {@code waitFor},
   *     {@code keep} or {@code once}
   * @throws SQLException at the start, for an error that no retry can cure, such as a missing zone
   *     or privilege, or a database with a version of lease before 1.12
   * @throws InterruptedException if this thread is interrupted
   */
  public void schedule(String name, Options options, Work<?> job)
      throws SQLException, InterruptedException {
    options.checkSchedule();
    Timeouts timeouts = new Timeouts(options.ttl, Duration.ZERO, options.grace);
    new Schedule(provider, waits, tenures, () -> new Tenure(List.of(name), timeouts, null, events),
        options.plan, options.timing, job).run();
  }

  /**
   * Acquires the lease if it is available now, and returns null otherwise.
   * <b>Check for null, because try-with-resources would run its block without the lease.</b>
   */
  public Lease tryAcquire(String name, Duration ttl) throws SQLException, InterruptedException {
    return tryAcquire(name, new Options(ttl));
  }

  /**
   * Acquires the lease, or returns null if it is not available within {@link Options#waitFor}.
   * <b>Check for null, because try-with-resources would run its block without the lease.</b>
   */
  public Lease tryAcquire(String name, Options options) throws SQLException, InterruptedException {
    return tryAcquire(List.of(name), options);
  }

  /**
   * Acquires all leases if they are available now, and returns null otherwise.
   * <b>Check for null, because try-with-resources would run its block without the leases.</b>
   */
  public Lease tryAcquire(List<String> names, Duration ttl)
      throws SQLException, InterruptedException {
    return tryAcquire(names, new Options(ttl));
  }

  /**
   * Acquires all leases, or returns null if that fails within {@link Options#waitFor}.
   * <b>Check for null, because try-with-resources would run its block without the leases.</b>
   */
  public Lease tryAcquire(List<String> names, Options options)
      throws SQLException, InterruptedException {
    return acquireOrNull(names, options.withoutRun(), Caller.TRY_ACQUIRE);
  }

  /**
   * Waits indefinitely for the lease. See {@link #acquire(String, Options)}.
   */
  public Lease acquire(String name, Duration ttl) throws SQLException, InterruptedException {
    return acquire(name, new Options(ttl));
  }

  /**
   * Waits for the lease, and throws {@link NotAcquired} if the wait times out.
   */
  public Lease acquire(String name, Duration ttl, Duration wait)
      throws SQLException, InterruptedException {
    return acquire(name, new Options(ttl).waitFor(wait));
  }

  /**
   * Waits for the lease, even across a restart of the server. To cancel the wait, interrupt the
   * thread, which takes up to about two seconds if the server is unresponsive. A wrong role,
   * password or database also ends the wait, unless this object has connected before.
   *
   * @throws NotAcquired if the timeout of {@link Options#waitFor} passes
   */
  public Lease acquire(String name, Options options) throws SQLException, InterruptedException {
    return acquire(List.of(name), options);
  }

  /** Waits indefinitely for all leases, and holds none of them in the meantime. */
  public Lease acquire(List<String> names, Duration ttl) throws SQLException, InterruptedException {
    return acquire(names, new Options(ttl));
  }

  /**
   * Waits for all leases, and holds none of them in the meantime.
   *
   * @throws NotAcquired if the timeout of {@link Options#waitFor} passes
   */
  public Lease acquire(List<String> names, Options options)
      throws SQLException, InterruptedException {
    return acquireOrNull(names, options.withoutRun(), Caller.ACQUIRE);
  }

  /**
   * Releases all leases of an owner, and returns their names. Use it only in tests or after a
   * process has died, because it does not stop that owner's code. It skips the leases of roles
   * whose privileges you lack.
   *
   * @throws SQLException after an error or a timeout of 10 seconds. After a timeout, the leases may
   *     still have been released.
   */
  public List<String> releaseAll(String owner) throws SQLException, InterruptedException {
    return List.of((String[]) execute(Sql.RELEASE_OWNER, owner));
  }

  /** Returns a reentrant lock for the lease, without acquiring it. */
  public LeaseLock lock(String name, Duration ttl) {
    return new LeaseLock(this, name, new Options(ttl));
  }

  /**
   * Shuts the library down. Schedules return, and waiters and new calls get an
   * IllegalStateException. Code that still holds a lease is notified of a loss, but its lease stays
   * held until that code finishes.
   *
   * <p>This blocks for up to 5 seconds, so that jobs in other threads can stop, and so that their
   * releases and events are not abandoned when the process exits. Pending cancel requests can add
   * another second. It closes the library's connections, but leaves your pool open.
   */
  @Override
  public void close() {
    final long began = Clock.now();
    final long until = began + Timeouts.CLOSE_TIMEOUT;
    waits.close();
    tenures.beginClose(began + Timeouts.CLOSING_RECORD_TIMEOUT);
    Components components = provider.close();
    // The waits below share one deadline, except that cancel requests get the exit timeout.
    tenures.close(until);
    components.connections.close(); // Until now, the records and releases share connections.
    components.releases.close(); // The release of a late grant outlives its tenure.
    Session.CANCELS.awaitAll();
    events.finish(until);
    Log.endOutage();
    Log.finish(until);
  }

  /** Sends a statement that belongs to no tenure, and retries it for up to 10 seconds. */
  Object execute(Sql statement, Object... values) throws SQLException, InterruptedException {
    waits.checkOpen();
    long until = Clock.now() + Timeouts.STATEMENT_TIMEOUT;
    return provider.current().calls.executeWithRetry(until, Timeouts.DEFAULT, statement, values);
  }

  /** Works like tryAcquire() for a lock, whose interface allows no SQLException. */
  Lease tryUnchecked(String name, Options options, Caller caller) throws InterruptedException {
    try {
      return acquireOrNull(List.of(name), options, caller);
    } catch (SQLException error) {
      throw new IllegalStateException(
          "could not acquire lease \"" + name + "\": " + Errors.oneLine(error), error);
    }
  }

  private Lease acquireOrNull(List<String> names, Options options, Caller caller)
      throws SQLException, InterruptedException {
    if (options.timing != Schedule.Timing.NONE) {
      throw new IllegalArgumentException("the options retryAfter and within need schedule()");
    }
    Duration wait = Objects.requireNonNullElse(options.wait,
        caller == Caller.ACQUIRE ? Options.FOREVER : Duration.ZERO);
    Timeouts timeouts = new Timeouts(options.ttl, wait, options.grace);
    Tenure tenure = new Tenure(names, timeouts, options.keep, events);
    Runs run = options.plan == Runs.Plan.NONE ? null : new Runs(tenure, options.plan);
    return new Acquisition(provider, waits, tenures, tenure, caller).acquire(run)
        ? new Lease(tenures, tenure, run) : null;
  }

  /** A function that opens a connection. Several threads may call it at the same time. */
  public interface Connector {
    /** Opens a new connection. */
    Connection connect() throws SQLException;
  }

  /**
   * A job that runs while the lease is held. It must be done when it returns, because the library
   * then records a success and releases the lease.
   */
  public interface Work<E extends Exception> {
    /** Does the job. */
    void run(Lease lease) throws E;
  }

  /** Options for acquiring a lease. They are immutable, so each method returns a copy. */
  public static final class Options {
    /**
     * Pass this to {@link #waitFor} to wait indefinitely.
     */
    public static final Duration FOREVER = Duration.ofNanos(Timeouts.NEVER);

    private final Duration ttl;
    private final Duration wait;
    private final Duration keep;
    private final Duration grace;
    private final Runs.Plan plan;
    private final Schedule.Timing timing;

    /**
     * Creates options with a TTL (time to live) of at least one second. If this process dies, the
     * lease expires after the TTL. Your job may take longer, because the lease is renewed.
     */
    public Options(Duration ttl) {
      this(ttl, null, null, null, Runs.Plan.NONE, Schedule.Timing.NONE);
    }

    private Options(Duration ttl, Duration wait, Duration keep, Duration grace, Runs.Plan plan,
        Schedule.Timing timing) {
      this.ttl = ttl;
      this.wait = wait;
      this.keep = keep;
      this.grace = grace;
      this.plan = plan;
      this.timing = timing;
    }

    /**
     * Sets how long to wait for the lease. By default, {@code acquire} waits indefinitely, and
     * {@code run} and {@code tryAcquire} do not wait.
     */
    public Options waitFor(Duration time) {
      return new Options(ttl, time, keep, grace, plan, timing);
    }

    /**
     * Keeps other owners out for this long after the acquisition, even if you release sooner. It
     * takes effect at the release, so use {@code oncePer} if the limit must survive a crash.
     * Zero turns it off.
     */
    public Options keep(Duration time) {
      return new Options(ttl, wait, Duration.ZERO.equals(time) ? null : time, grace, plan, timing);
    }

    /**
     * Sets how long your code needs to stop. A loss is signalled this long before the lease can
     * expire. The default is a quarter of the TTL, at most 2 seconds.
     */
    public Options grace(Duration time) {
      return new Options(ttl, wait, keep, time, plan, timing);
    }

    /**
     * Makes {@code run} or {@code schedule} run the job once per period. A period over an hour
     * needs a zone.
     */
    public Options oncePer(Duration period) {
      String every = Statements.interval(Objects.requireNonNull(period));
      return with(every, plan.zone(), plan.start(), plan.key(), plan.attempts());
    }

    /** Sets a period of days, weeks or months, which needs a zone. */
    public Options oncePer(Period period) {
      return with(period.toString(), plan.zone(), plan.start(), plan.key(), plan.attempts());
    }

    /** Aligns the periods with the wall clock of a time zone. */
    public Options zone(ZoneId zone) {
      return with(plan.every(), Runs.zoneName(zone), plan.start(), plan.key(), plan.attempts());
    }

    /** Shifts the start of each period, for example to three hours after midnight. */
    public Options start(Duration time) {
      String start = Statements.interval(time);
      return with(plan.every(), plan.zone(), start, plan.key(), plan.attempts());
    }

    /**
     * Makes {@code run} run the job once for this key, which may have up to 255 bytes.
     */
    public Options once(String key) {
      return with(plan.every(), plan.zone(), plan.start(), key, plan.attempts());
    }

    /**
     * Sets how many times a period or key may be attempted until it succeeds. The default is 1 for
     * {@code run}, and {@code schedule} has none.
     */
    public Options attempts(int count) {
      return with(plan.every(), plan.zone(), plan.start(), plan.key(), count);
    }

    /**
     * Sets how long {@code schedule} pauses after a failed attempt, or after the start of a lost
     * one. The default is a tenth of the period or of {@link #within}, at most five minutes.
     */
    public Options retryAfter(Duration time) {
      return with(new Schedule.Timing(Statements.interval(time), timing.within()));
    }

    /**
     * Makes {@code schedule} skip a period once this much time has passed since its start.
     */
    public Options within(Duration time) {
      return with(new Schedule.Timing(timing.retryAfter(), Statements.interval(time)));
    }

    private Options with(String every, String zone, String start, String key, Integer attempts) {
      return new Options(ttl, wait, keep, grace,
          new Runs.Plan(every, zone, start, key, attempts), timing);
    }

    private Options with(Schedule.Timing changed) {
      return new Options(ttl, wait, keep, grace, plan, changed);
    }

    private void checkSchedule() {
      if (plan.every() == null || plan.attempts() == null) {
        throw new IllegalArgumentException("schedule() needs the options oncePer and attempts");
      }
      if (wait != null || keep != null || plan.key() != null) {
        throw new IllegalArgumentException(
            "schedule() does not support the options waitFor, keep and once");
      }
    }

    private Options withoutRun() {
      if (plan != Runs.Plan.NONE) {
        throw new IllegalArgumentException(
            "options such as once and oncePer need run(), which records the job's outcome");
      }
      return this;
    }
  }
}

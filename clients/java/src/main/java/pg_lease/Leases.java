package pg_lease;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Period;
import java.time.ZoneId;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Takes leases in one database. One object serves all threads of a program.
 *
 * <p>A list of names takes all of these leases, or none.
 *
 * <p>All leases share a few connections: see {@link LeaseSettings}. Errors of the server are an
 * SQLException of the driver. Messages go to the System.Logger named {@code pg_lease}.
 */
public final class Leases implements AutoCloseable {
  final Tenures tenures = new Tenures();

  private final Components.Provider provider;
  private final Waits waits;
  private final Events events;

  /**
   * Opens separate connections for the leases.
   *
   * @param url as for DriverManager, for example {@code jdbc:postgresql://host/database}
   * @param user null: the one in the URL
   * @param password null: the one in the URL or in the password file
   */
  public Leases(String url, String user, String password) {
    this(url, user, password, new LeaseSettings());
  }

  /** Opens separate connections like the constructor above, within these limits. */
  public Leases(String url, String user, String password, LeaseSettings settings) {
    this(Source.of(url, user, password), settings);
  }

  /**
   * Opens separate connections with the settings of a HikariDataSource. From any other data source,
   * a call borrows a connection, and one stays borrowed while a lease is held or awaited. HikariCP
   * also lends them after a new connection has failed or was slow, and under a tight CONNECTION
   * LIMIT: one of which less than half would be free with the pool fully connected.
   *
   * <p>The library borrows in its own threads, so the data source cannot rely on the ThreadLocal of
   * a request. Close this object before the pool.
   */
  public Leases(DataSource source) {
    this(source, new LeaseSettings());
  }

  /** Uses a data source like the constructor above, within these limits. */
  public Leases(DataSource source, LeaseSettings settings) {
    this(new Pool(source), settings);
  }

  /** Calls a function for each new connection, for example to use a password that changes. */
  public Leases(Connector connector) {
    this(connector, new LeaseSettings());
  }

  /** Calls a function like the constructor above, within these limits. */
  public Leases(Connector connector, LeaseSettings settings) {
    this(Source.of(connector), settings);
  }

  private Leases(Source source, LeaseSettings settings) {
    provider = new Components.Provider(source, settings.connections);
    waits = new Waits(settings.waits == null ? source::defaultWaits : () -> settings.waits);
    events = new Events(settings.listener);
  }

  /** Runs the work like the method below, with this ttl and no other options. */
  public <E extends Exception> boolean run(String name, Duration ttl, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(name, new Options(ttl), work);
  }

  /** Runs the work with several leases, with this ttl and no other options. */
  public <E extends Exception> boolean run(List<String> names, Duration ttl, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(names, new Options(ttl), work);
  }

  /**
   * Runs the work while this process holds the lease. Interrupts the thread if the lease is lost.
   *
   * <p>With once or oncePer, a success returns only when it is recorded. An exception of the work
   * waits up to 5 seconds for its record. After that, the record and the release follow in the
   * background.
   *
   * @return false if another owner has the lease, or if the key of the run is done or used up
   * @throws Lost if the lease was lost before the work ended
   * @throws E an exception of the work. {@link Lost#behind} tells whether the lease was lost, too.
   */
  public <E extends Exception> boolean run(String name, Options options, Work<E> work)
      throws E, SQLException, InterruptedException {
    return run(List.of(name), options, work);
  }

  /** Runs the work like the method above, with several leases. */
  public <E extends Exception> boolean run(List<String> names, Options options, Work<E> work)
      throws E, SQLException, InterruptedException {
    Objects.requireNonNull(work);
    Lease lease = acquireOrNull(names, options, Duration.ZERO, false);
    return lease != null && lease.runAndRelease(work);
  }

  /** Takes the lease if it is available now. Else returns null. */
  public Lease tryAcquire(String name, Duration ttl) throws SQLException, InterruptedException {
    return tryAcquire(name, new Options(ttl));
  }

  /** Takes the lease if it is available now, or within the time to wait. Else returns null. */
  public Lease tryAcquire(String name, Options options) throws SQLException, InterruptedException {
    return tryAcquire(List.of(name), options);
  }

  /** Takes all leases if they are available now. Else returns null. */
  public Lease tryAcquire(List<String> names, Duration ttl)
      throws SQLException, InterruptedException {
    return tryAcquire(names, new Options(ttl));
  }

  /** Takes all leases if they are available now, or within the time to wait. Else returns null. */
  public Lease tryAcquire(List<String> names, Options options)
      throws SQLException, InterruptedException {
    return acquireOrNull(names, options.withoutRun(), Duration.ZERO, false);
  }

  /** Waits for the lease without limit. */
  public Lease acquire(String name, Duration ttl) throws SQLException, InterruptedException {
    return acquire(name, new Options(ttl));
  }

  /** Waits for the lease for that time. */
  public Lease acquire(String name, Duration ttl, Duration wait)
      throws SQLException, InterruptedException {
    return acquire(name, new Options(ttl).waitFor(wait));
  }

  /**
   * Waits for the lease, also while the server restarts. An interrupt ends the wait. So does a
   * wrong role, password or database, unless this object has connected before. If the server is
   * unresponsive, an interrupt takes up to about two seconds.
   *
   * @throws NotAcquired after the time to wait
   */
  public Lease acquire(String name, Options options) throws SQLException, InterruptedException {
    return acquire(List.of(name), options);
  }

  /** Waits for all leases without limit. Holds none of them before. */
  public Lease acquire(List<String> names, Duration ttl) throws SQLException, InterruptedException {
    return acquire(names, new Options(ttl));
  }

  /**
   * Waits for all leases. Holds none of them before.
   *
   * @throws NotAcquired after the time to wait
   */
  public Lease acquire(List<String> names, Options options)
      throws SQLException, InterruptedException {
    Lease lease = acquireOrNull(names, options.withoutRun(), Options.FOREVER, false);
    if (lease == null) {
      throw new NotAcquired("not available: " + String.join(", ", names));
    }
    return lease;
  }

  /**
   * Releases all leases of an owner, and returns their names. This is for tests, and for a process
   * that has died: it does not stop the work of that owner. It leaves out the leases of roles
   * whose privileges the caller lacks.
   *
   * @throws SQLException also after 10 seconds. The leases may then have been released.
   */
  public List<String> releaseAll(String owner) throws SQLException, InterruptedException {
    return List.of((String[]) execute(Statements.RELEASE_ALL, owner));
  }

  /** Returns the lease of that name as a reentrant lock. This call does not take it. */
  public LeaseLock lock(String name, Duration ttl) {
    return new LeaseLock(this, name, new Options(ttl));
  }

  /**
   * Ends the waits and refuses new work, both with an IllegalStateException. Work that still has a
   * lease is told of its loss. Its lease stays held until the work ends.
   *
   * <p>Waits up to 5 seconds for the work of other threads and for the releases. Closes the
   * library's connections. A pool stays open.
   */
  @Override
  public void close() {
    final long until = Clock.now() + Timeouts.CLOSE_TIMEOUT;
    waits.close();
    tenures.loseAll("the Leases object was closed");
    Components components = provider.close();
    components.connections.close();
    tenures.close(until);
    components.releases.close();
    Session.CANCELS.finish();
    events.finish(until);
    Log.endOutage();
    Log.finish(until);
  }

  /** Sends a statement that belongs to no tenure, and may be repeated. It has 10 seconds. */
  Object execute(String statement, Object... values) throws SQLException, InterruptedException {
    waits.checkOpen();
    long until = Clock.now() + Timeouts.DEFAULT.attemptTimeout();
    return provider.current().calls.executeWithRetry(until, Timeouts.DEFAULT, statement, values);
  }

  /** Does as tryAcquire() for a lock, whose interface allows no SQLException. */
  Lease tryUnchecked(String name, Options options) throws InterruptedException {
    try {
      return acquireOrNull(List.of(name), options, Duration.ZERO, true);
    } catch (SQLException error) {
      throw new IllegalStateException(
          "could not take lease \"" + name + "\": " + Errors.oneLine(error), error);
    }
  }

  private Lease acquireOrNull(List<String> names, Options options, Duration defaultWait, boolean isLock)
      throws SQLException, InterruptedException {
    Duration wait = Objects.requireNonNullElse(options.wait, defaultWait);
    Timeouts timeouts = new Timeouts(options.ttl, wait, options.grace);
    Tenure tenure = new Tenure(names, timeouts, options.keep, events);
    Runs run = options.plan == Runs.Plan.NONE ? null : new Runs(tenure, options.plan);
    return new Acquisition(provider, waits, tenures, tenure, isLock).acquire(run)
        ? new Lease(tenures, tenure, run) : null;
  }

  /** Opens a connection. Several threads may call it at once. */
  public interface Connector {
    Connection connect() throws SQLException;
  }

  /** The work of a process that has the lease. */
  public interface Work<E extends Exception> {
    void run(Lease lease) throws E;
  }

  /** How to take a lease. Each method returns a changed copy. */
  public static final class Options {
    /** A time to wait without limit. */
    public static final Duration FOREVER = Duration.ofNanos(Timeouts.NEVER);

    private final Duration ttl;
    private final Duration wait;
    private final Duration keep;
    private final Duration grace;
    private final Runs.Plan plan;

    /** If this process dies, the lease expires after that time, which is at least one second. */
    public Options(Duration ttl) {
      this(ttl, null, null, null, Runs.Plan.NONE);
    }

    private Options(Duration ttl, Duration wait, Duration keep, Duration grace, Runs.Plan plan) {
      this.ttl = ttl;
      this.wait = wait;
      this.keep = keep;
      this.grace = grace;
      this.plan = plan;
    }

    /** Waits for the lease for that time. By default only acquire() waits, without limit. */
    public Options waitFor(Duration time) {
      return new Options(ttl, time, keep, grace, plan);
    }

    /** No other owner gets the lease until that time after the grant, also after the release. */
    public Options keep(Duration time) {
      return new Options(ttl, wait, time, grace, plan);
    }

    /** The time that a step of the work needs to end. The loss is told so much earlier. */
    public Options grace(Duration time) {
      return new Options(ttl, wait, keep, time, plan);
    }

    /** Lets run() do the work once in each period. A period over an hour needs a zone. */
    public Options oncePer(Duration period) {
      return every(Statements.interval(Objects.requireNonNull(period)));
    }

    /** Lets run() do the work once in each period of days, weeks or months. It needs a zone. */
    public Options oncePer(Period period) {
      return every(period.toString());
    }

    /** Lets the periods follow the wall clock of that zone. */
    public Options zone(ZoneId zone) {
      return with(plan.every(), Runs.zoneName(zone), plan.start(), plan.key(), plan.attempts());
    }

    /** Lets each period begin so much later, for example three hours after midnight. */
    public Options start(Duration time) {
      String start = Statements.interval(time);
      return with(plan.every(), plan.zone(), start, plan.key(), plan.attempts());
    }

    /** Lets run() do the work once for that key, which has at most 255 bytes. */
    public Options once(String key) {
      return with(plan.every(), plan.zone(), plan.start(), key, plan.attempts());
    }

    /** Lets a period or key start that often until it succeeds. The default is 1. */
    public Options attempts(int count) {
      return with(plan.every(), plan.zone(), plan.start(), plan.key(), count);
    }

    private Options every(String interval) {
      return with(interval, plan.zone(), plan.start(), plan.key(), plan.attempts());
    }

    private Options with(String every, String zone, String start, String key, Integer attempts) {
      return new Options(ttl, wait, keep, grace, new Runs.Plan(every, zone, start, key, attempts));
    }

    private Options withoutRun() {
      if (plan != Runs.Plan.NONE) {
        throw new IllegalArgumentException("only run() takes a run's options, such as oncePer");
      }
      return this;
    }
  }
}

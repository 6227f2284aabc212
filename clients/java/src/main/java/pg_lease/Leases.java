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
  final Parts parts;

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
    parts = new Parts(Source.of(url, user, password), false, settings);
  }

  /**
   * Uses connections of a data source, such as the application's pool. A call borrows one for its
   * statement, and a wait until it ends. One connection stays borrowed while any lease is held.
   */
  public Leases(DataSource source) {
    this(source, new LeaseSettings());
  }

  /** Uses a data source like the constructor above, within these limits. */
  public Leases(DataSource source, LeaseSettings settings) {
    parts = new Parts(new Source.Pool(source), true, settings);
  }

  /** Calls a function for each new connection, for example to use a password that changes. */
  public Leases(Connector connector) {
    this(connector, new LeaseSettings());
  }

  /** Calls a function like the constructor above, within these limits. */
  public Leases(Connector connector, LeaseSettings settings) {
    parts = new Parts(seconds -> connector.connect(), true, settings);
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
    Holding holding = options.holding(names, Duration.ZERO);
    Claim claim = new Claim(parts, holding);
    Runs run = null;
    if (options.plan != Runs.Plan.NONE) {
      run = Runs.ifDue(parts.calls, claim, holding, options.plan);
      if (run == null) {
        return false;
      }
    }
    return claim.take() && new Lease(parts, holding, run).serve(work);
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
    return take(names, options, Duration.ZERO);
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
   * wrong role, password or database, unless this object has connected before.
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
    Lease lease = take(names, options, Options.FOREVER);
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
    return List.of((String[]) parts.ask(Statements.RELEASE_ALL, owner));
  }

  /** Returns the lease of that name as a reentrant lock. This call does not take it. */
  public LeaseLock lock(String name, Duration ttl) {
    return new LeaseLock(this, name, new Options(ttl));
  }

  /**
   * Ends the waits and refuses new work, both with an IllegalStateException. Waits up to 5 seconds
   * for releases in the background, and closes the connections. A pool stays open.
   *
   * <p>Work that still has a lease is told of its loss. Its lease stays held until the work ends.
   */
  @Override
  public void close() {
    parts.close();
  }

  /** Calls tryAcquire() for an interface that allows no SQLException. */
  Lease tryUnchecked(String name, Options options) throws InterruptedException {
    try {
      return tryAcquire(name, options);
    } catch (SQLException error) {
      throw new IllegalStateException("could not take lease \"" + name + "\"", error);
    }
  }

  private Lease take(List<String> names, Options options, Duration wait)
      throws SQLException, InterruptedException {
    if (options.plan != Runs.Plan.NONE) {
      throw new IllegalArgumentException("only run() takes the options of a run, such as oncePer");
    }
    Holding holding = options.holding(names, wait);
    return new Claim(parts, holding).take() ? new Lease(parts, holding, null) : null;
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
    public static final Duration FOREVER = Duration.ofNanos(Times.NEVER);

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

    private Holding holding(List<String> names, Duration usualWait) {
      return new Holding(names, new Times(ttl, wait == null ? usualWait : wait, grace), keep);
    }
  }
}

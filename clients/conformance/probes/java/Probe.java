package pg_lease;

import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/** Takes a lease and works, as clients/conformance/README.md describes. */
final class Probe {
  private static final long STEP = 5; // milliseconds
  private static final Map<String, Leases.Work<Exception>> MODES = Map.of(
      "work", Probe::work,
      "blind", Probe::workBlindly,
      "block", Probe::block,
      "slow", Probe::workSlowly,
      "fail", Probe::fail,
      "fence", Probe::writeFenced,
      "note", Probe::setNote,
      "autocommit", Probe::fenceInAutocommit,
      "query", Probe::query,
      "twice", Probe::holdTwice);

  private static Input input;
  private static Leases leases;
  private static Duration ttl;

  private Probe() {
  }

  static void tell(String words) {
    Instant now = Instant.now();
    String line = String.format("%d.%06d %s%n", now.getEpochSecond(), now.getNano() / 1000, words);
    synchronized (System.out) {
      System.out.print(line);
      System.out.flush();
    }
  }

  private static void work(Lease lease) throws InterruptedException {
    do {
      lease.check();
      tell("tick");
    } while (input.goesOn());
  }

  private static void workBlindly(Lease lease) throws InterruptedException {
    while (input.goesOn()) {
      continue;
    }
  }

  private static void block(Lease lease) throws InterruptedException {
    lease.check();
    tell("tick");
    Thread.sleep(ttl);
    work(lease);
  }

  private static void workSlowly(Lease lease) throws InterruptedException {
    try {
      work(lease);
    } catch (Lost | InterruptedException error) {
      while (goesOnAnyway()) {
        tell("late");
      }
      throw error;
    }
  }

  private static boolean goesOnAnyway() {
    try {
      return input.goesOn();
    } catch (InterruptedException _) {
      return true;
    }
  }

  private static void fail(Lease lease) throws OwnException {
    try {
      work(lease);
    } catch (Lost | InterruptedException _) {
      throw new OwnException();
    }
    throw new OwnException();
  }

  private static void writeFenced(Lease lease) throws SQLException, InterruptedException {
    CompletableFuture<Void> told = new CompletableFuture<>();
    lease.onLost(() -> {
      tell("told");
      told.complete(null);
    });
    try (Connection db = connect()) {
      db.setAutoCommit(false);
      while (input.goesOn()) {
        if (!input.takesLine()) {
          continue;
        }
        try {
          lease.fence(db);
        } catch (Lost error) {
          told.completeOnTimeout(null, 1, TimeUnit.SECONDS).join();
          throw error;
        }
        writeTokens(lease, db);
        db.commit();
        tell("wrote");
      }
    }
  }

  static void writeTokens(Lease lease, Connection db) throws SQLException {
    try (PreparedStatement insert = db.prepareStatement("INSERT INTO written VALUES (?)")) {
      for (long token : lease.tokens().values()) {
        insert.setLong(1, token);
        insert.executeUpdate();
      }
    }
  }

  private static void setNote(Lease lease) throws SQLException, InterruptedException {
    try (Connection db = connect()) {
      while (input.goesOn()) {
        if (input.takesLine()) {
          lease.setNote(db, System.getenv("PROBE_NOTE"));
          tell("noted");
        }
      }
    }
  }

  private static void fenceInAutocommit(Lease lease) throws SQLException, InterruptedException {
    try (Connection db = connect()) {
      lease.fence(db);
    } catch (SQLException _) {
      tell("refused");
    }
    work(lease);
  }

  private static void query(Lease lease) throws SQLException {
    try (Connection db = connect();
        Statement statement = db.createStatement()) {
      lease.onLost(statement::cancel);
      statement.execute("SELECT pg_sleep(20)");
    } catch (SQLException error) {
      System.err.println(error.getMessage());
    }
    tell("ended");
  }

  private static void holdTwice(Lease lease) throws SQLException, InterruptedException {
    for (Leases each : new Leases[] {leases, new Leases(url(), null, null)}) {
      tell(each.tryAcquire(lease.name(), ttl) == null ? "second busy" : "second held");
    }
    work(lease);
  }

  static String tokens(Lease lease) {
    return lease.tokens().values().stream().map(String::valueOf).collect(Collectors.joining(","));
  }

  /** The driver knows only TCP. */
  static String url() {
    String host = System.getenv("PGHOST");
    return String.format("jdbc:postgresql://%s:%s/%s?user=%s",
        host.startsWith("/") ? "127.0.0.1" : host,
        System.getenv("PGPORT"), System.getenv("PGDATABASE"), System.getenv("PGUSER"));
  }

  static Connection connect() throws SQLException {
    return DriverManager.getConnection(url());
  }

  static Duration seconds(String text) {
    return Duration.ofNanos(Math.round(Double.parseDouble(text) * 1e9));
  }

  /** Without a time to wait it tries once. Returns false if the lease is not acquired. */
  private static boolean hold(
      List<String> names, Leases.Options options, String wait, Leases.Work<Exception> work)
      throws Exception {
    Leases.Work<Exception> begin = lease -> {
      tell("held " + tokens(lease));
      work.run(lease);
    };
    if (wait == null) {
      return leases.run(names, options, begin);
    }
    input.interruptAtEnd(Thread.currentThread());
    Lease held;
    try {
      held = "forever".equals(wait)
          ? leases.acquire(names, options)
          : leases.acquire(names, options.waitFor(seconds(wait)));
    } finally {
      input.interruptAtEnd(null);
    }
    try (Lease lease = held) {
      begin.run(lease);
    }
    return true;
  }

  private static String numbers() {
    Timeouts timeouts = new Timeouts(ttl, Duration.ZERO, null);
    return String.format("numbers %d %d %d %d %d", timeouts.grace / 1000, timeouts.margin() / 1000,
        timeouts.renewalInterval() / 1000, timeouts.renewalTimeout() / 1000,
        timeouts.renewalConnectTimeout() * 1_000_000L);
  }

  /** Returns how a call of the library ended. */
  static String outcome(Callable<Boolean> call) {
    try {
      return call.call() ? "done" : "busy";
    } catch (NotAcquired error) {
      return error.recoveryEnd().map(end -> "recovering " + end.getEpochSecond() + "."
          + String.format("%09d", end.getNano())).orElse("busy");
    } catch (InterruptedException _) {
      return "busy";
    } catch (Lost error) {
      System.err.println(error.getMessage());
      return "lost";
    } catch (OwnException _) {
      return "own";
    } catch (Exception error) {
      error.printStackTrace();
      return "error " + (error instanceof SQLException refusal ? refusal.getSQLState() : "");
    }
  }

  public static void main(String[] arguments) {
    ttl = seconds(arguments[2]);
    if ("numbers".equals(arguments[0])) {
      tell(numbers());
      return;
    }
    if ("many".equals(arguments[0])) {
      new Jobs(ttl).serve();
      return;
    }
    input = new Input();
    leases = new Leases(url(), null, null);
    Leases.Options options = new Leases.Options(ttl);
    String keep = System.getenv("PROBE_KEEP");
    List<String> names = List.of(arguments[1].split(","));
    tell(outcome(() -> hold(names, keep == null ? options : options.keep(seconds(keep)),
        arguments.length > 3 ? arguments[3] : null, MODES.get(arguments[0]))));
  }

  /** The work has failed. */
  static final class OwnException extends Exception {
    private static final long serialVersionUID = 1L;

    OwnException() {
      super("the work failed");
    }
  }

  /** The standard input, which a thread reads. */
  private static final class Input {
    private int lines;
    private boolean isOver;
    private Thread waiting;

    Input() {
      Thread.ofPlatform().daemon().start(this::read);
    }

    private void read() {
      try {
        for (int character; (character = System.in.read()) >= 0;) {
          add(character == '\n' ? 1 : 0);
        }
      } catch (IOException error) {
        error.printStackTrace();
      }
      end();
    }

    private synchronized void add(int count) {
      lines += count;
    }

    private synchronized void end() {
      isOver = true;
      notifyAll();
      interruptAtEnd(waiting);
    }

    /** Ends the wait for the lease, as most programs are told to end. Null: it has ended. */
    synchronized void interruptAtEnd(Thread thread) {
      waiting = thread;
      if (isOver && thread != null) {
        thread.interrupt();
      }
    }

    /** Takes the time of a step. */
    synchronized boolean goesOn() throws InterruptedException {
      if (!isOver) {
        wait(STEP);
      }
      return !isOver;
    }

    synchronized boolean takesLine() {
      boolean hasLine = lines > 0;
      lines -= hasLine ? 1 : 0;
      return hasLine;
    }
  }
}

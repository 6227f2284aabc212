import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.stream.Collectors;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import pg_lease.Leases;

/** The program of bench/clients/README.md for Java. The Redis lock is that of Redisson. */
final class Bench {
  private static final Duration TTL = Duration.ofSeconds(30);
  private static final Duration NO_WAIT = Duration.ZERO;
  private static final Duration REQUEST_WAIT = Duration.ofSeconds(10);
  private static final Duration LONGEST_SLEEP = Duration.ofMillis(20);
  private static final Map<String, String> ENV = System.getenv();
  private static final String URL = String.format("jdbc:postgresql://%s:%s/%s",
      ENV.get("PGHOST"), ENV.get("PGPORT"), ENV.get("PGDATABASE"));
  private static final String ORDER = "order " + ProcessHandle.current().pid() + " ";
  private static final Callable<?> NOTHING = () -> null;

  private final Leases leases = new Leases(URL, ENV.get("PGUSER"), ENV.get("PGPASSWORD"));
  private final AtomicLong orders = new AtomicLong();
  private final AtomicLong longest = new AtomicLong();
  private final Queue<Double> requestTimes = new ConcurrentLinkedQueue<>();
  private final int workers;
  private final ExecutorService threads;
  private final Contender contender;

  private Bench(String kind, int workers) throws SQLException {
    this.workers = workers;
    threads = Executors.newFixedThreadPool(workers);
    contender = switch (kind) {
      case "library" -> library();
      case "redis" -> redis();
      case "shedlock" -> shedlock();
      default -> throw new IllegalArgumentException(kind);
    };
  }

  public static void main(String[] arguments) {
    try {
      Bench bench = new Bench(arguments[0], Integer.parseInt(arguments[1]));
      for (String line; (line = IO.readln()) != null;) {
        String[] words = line.split(" ");
        IO.println(words[0].equals("hold") ? bench.hold(Integer.parseInt(words[1]))
            : bench.measure(words[0], Double.parseDouble(words[1])));
      }
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private String hold(int count) throws Exception {
    for (int i = 0; i < count; i++) {
      Objects.requireNonNull(leases.tryAcquire("held" + i, TTL));
    }
    System.gc();
    return "held";
  }

  private String measure(String order, double seconds) throws Exception {
    List<Callable<Long>> tasks = new ArrayList<>();
    longest.set(0);
    requestTimes.clear();
    long began = System.nanoTime();
    for (int i = 0; i < workers; i++) {
      int worker = i;
      tasks.add(() -> {
        long calls = 0;
        for (; System.nanoTime() - began < seconds * 1e9; calls++) {
          if (!call(order, worker)) {
            throw new IllegalStateException("a call got no lock");
          }
        }
        return calls;
      });
    }
    long calls = 0;
    for (Future<Long> task : threads.invokeAll(tasks)) {
      calls += task.get();
    }
    if (order.equals("request")) {
      return calls + " " + requestTimes.stream().reduce(0.0, Double::sum) + " "
          + requestTimes.stream().map(String::valueOf).collect(Collectors.joining(" "));
    }
    return calls + " " + (System.nanoTime() - began) / 1e9 + " " + longest.get() / 1e9;
  }

  private boolean call(String order, int worker) throws Exception {
    long called = System.nanoTime();
    return switch (order) {
      case "known" -> contender.locked(worker, "job " + worker, NO_WAIT, NOTHING);
      case "new" -> contender.locked(worker, ORDER + orders.getAndIncrement(), NO_WAIT, NOTHING);
      case "queue" -> contender.locked(worker, "turn", Leases.Options.FOREVER, () -> {
        longest.accumulateAndGet(System.nanoTime() - called, Math::max);
        Thread.sleep(1);
        return null;
      });
      case "request" -> request(worker);
      default -> throw new IllegalArgumentException(order);
    };
  }

  private boolean request(int worker) throws Exception {
    sleep();
    AtomicLong slept = new AtomicLong();
    long began = System.nanoTime();
    boolean wasLocked =
        contender.locked(worker, "job " + worker, REQUEST_WAIT, () -> slept.addAndGet(sleep()));
    requestTimes.add((System.nanoTime() - began - slept.get()) / 1e9);
    return wasLocked;
  }

  /** Returns the nanoseconds that it has slept. */
  private static long sleep() throws InterruptedException {
    long began = System.nanoTime();
    Thread.sleep(Duration.ofNanos(ThreadLocalRandom.current().nextLong(LONGEST_SLEEP.toNanos())));
    return System.nanoTime() - began;
  }

  private Contender library() {
    Leases.Options options = new Leases.Options(TTL);
    return (_, name, wait, body) ->
        leases.run(name, options.waitFor(wait), _ -> body.call());
  }

  /** Redisson's default is a ttl of 30 s, with renewals. */
  private Contender redis() {
    Config config = new Config();
    config.useSingleServer().setAddress(ENV.get("REDIS_URL"))
        .setConnectionPoolSize(workers).setConnectionMinimumIdleSize(workers);
    RedissonClient redis = Redisson.create(config);
    return (_, name, wait, body) -> {
      Lock lock = redis.getLock(name);
      if (wait.equals(Leases.Options.FOREVER)) {
        lock.lock();
      } else if (wait.isZero() ? !lock.tryLock()
          : !lock.tryLock(wait.toMillis(), TimeUnit.MILLISECONDS)) {
        return false;
      }
      body.call();
      lock.unlock();
      return true;
    };
  }

  private Contender shedlock() throws SQLException {
    List<Connection> connections = new ArrayList<>();
    for (int i = 0; i < workers; i++) {
      connections.add(DriverManager.getConnection(URL, ENV.get("PGUSER"), ENV.get("PGPASSWORD")));
    }
    String take = "UPDATE shedlock SET lock_until = clock_timestamp() + '30 s',"
        + " locked_at = clock_timestamp(), locked_by = ?"
        + " WHERE name = ? AND lock_until <= clock_timestamp()";
    String release =
        "UPDATE shedlock SET lock_until = clock_timestamp() WHERE locked_by = ? AND name = ?";
    return (worker, name, _, body) -> {
      if (!update(connections.get(worker), take, "worker " + worker, name)) {
        return false;
      }
      body.call();
      return update(connections.get(worker), release, "worker " + worker, name);
    };
  }

  private static boolean update(Connection db, String sql, String owner, String name)
      throws SQLException {
    try (PreparedStatement statement = db.prepareStatement(sql)) {
      statement.setString(1, owner);
      statement.setString(2, name);
      return statement.executeUpdate() == 1;
    }
  }

  private interface Contender {
    boolean locked(int worker, String name, Duration wait, Callable<?> body) throws Exception;
  }
}

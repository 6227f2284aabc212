import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import pg_lease.Leases;

/** The library beside plain JDBC and Redisson's lock, as bench/clients/README.md describes. */
final class Bench {
  private static final Duration TTL = Duration.ofSeconds(30);
  private static final Map<String, String> ENV = System.getenv();
  private static final String URL = String.format("jdbc:postgresql://%s:%s/%s",
      ENV.get("PGHOST"), ENV.get("PGPORT"), ENV.get("PGDATABASE"));
  private static final Callable<?> NOTHING = () -> null;

  private final Leases leases = new Leases(URL, ENV.get("PGUSER"), ENV.get("PGPASSWORD"));
  private final Map<Integer, Connection> connections = new HashMap<>();
  private RedissonClient redis;

  public static void main(String[] arguments) {
    try {
      Bench bench = new Bench();
      System.gc();
      System.out.println(ProcessHandle.current().pid() + " library sql redis");
      BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
      for (String line; (line = input.readLine()) != null;) {
        System.out.println(bench.answer(line.split(" ")));
      }
      System.exit(0);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private String answer(String[] words) throws Exception {
    if (words[0].equals("hold")) {
      for (int i = 0; i < Integer.parseInt(words[1]); i++) {
        Objects.requireNonNull(leases.tryAcquire("held" + i, TTL));
      }
      System.gc();
      return "held";
    }
    if (!words[0].equals("failed")) {
      return measure(words);
    }
    List<String> result = new ArrayList<>();
    contender(words[1], -1).locked("a0", () -> result.add(measure(words)));
    return result.get(0);
  }

  private String measure(String[] words) throws Exception {
    AtomicLong calls = new AtomicLong();
    AtomicLong granted = new AtomicLong();
    long duration = (long) (Double.parseDouble(words[3]) * 1e9);
    List<Callable<Void>> workers = new ArrayList<>();
    for (int i = 0; i < Integer.parseInt(words[2]); i++) {
      Contender lock = contender(words[1], i);
      String outer = "a" + i;
      String inner = "b" + i;
      Callable<?> body = words[0].equals("nested") ? () -> lock.locked(inner, NOTHING) : NOTHING;
      workers.add(() -> {
        for (long start = System.nanoTime(); System.nanoTime() - start < duration;) {
          granted.addAndGet(lock.locked(outer, body) ? 1 : 0);
          calls.incrementAndGet();
        }
        return null;
      });
    }
    ExecutorService threads = Executors.newFixedThreadPool(workers.size());
    long began = System.nanoTime();
    for (Future<Void> worker : threads.invokeAll(workers)) {
      worker.get();
    }
    double seconds = (System.nanoTime() - began) / 1e9;
    threads.shutdown();
    return calls + " " + granted + " " + seconds;
  }

  private Contender contender(String kind, int worker) throws SQLException {
    return switch (kind) {
      case "library" -> (name, body) -> leases.run(name, TTL, lease -> body.call());
      case "sql" -> sql(worker);
      case "redis" -> redis();
      default -> throw new IllegalArgumentException(kind);
    };
  }

  private Contender sql(int worker) throws SQLException {
    if (!connections.containsKey(worker)) {
      connections.put(worker,
          DriverManager.getConnection(URL, ENV.get("PGUSER"), ENV.get("PGPASSWORD")));
    }
    Connection db = connections.get(worker);
    String owner = "worker " + worker;
    return (name, body) -> {
      if (!ask(db, "SELECT lease_try(?, ?, '30 s')", name, owner)) {
        return false;
      }
      body.call();
      return ask(db, "SELECT lease_release(?, ?)", name, owner);
    };
  }

  private static boolean ask(Connection db, String sql, String name, String owner)
      throws SQLException {
    try (PreparedStatement statement = db.prepareStatement(sql)) {
      statement.setString(1, name);
      statement.setString(2, owner);
      ResultSet rows = statement.executeQuery();
      return rows.next() && rows.getBoolean(1);
    }
  }

  /** Redisson's default is a ttl of 30 s, with renewals. */
  private Contender redis() {
    if (redis == null) {
      Config config = new Config();
      config.useSingleServer().setAddress(ENV.get("REDIS_URL"));
      redis = Redisson.create(config);
    }
    return (name, body) -> {
      Lock lock = redis.getLock(name);
      if (!lock.tryLock()) {
        return false;
      }
      body.call();
      lock.unlock();
      return true;
    };
  }

  private interface Contender {
    boolean locked(String name, Callable<?> body) throws Exception;
  }
}

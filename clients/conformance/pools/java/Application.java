package pools;

import com.zaxxer.hikari.HikariDataSource;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import javax.sql.DataSource;
import org.apache.commons.dbcp2.BasicDataSource;
import pg_lease.Lease;
import pg_lease.LeaseSettings;
import pg_lease.Leases;

/** The application of ../README.md. */
public final class Application {
  private static final int SIZE = Integer.parseInt(System.getenv("POOL_SIZE"));
  private static final Duration PATIENCE = Duration.ofSeconds(30);
  private static final String URL = "jdbc:postgresql://%s:%s/%s%s".formatted(
      System.getenv("PGHOST"), System.getenv("PGPORT"), System.getenv("PGDATABASE"),
      System.getenv("POOL_UNPREPARED") == null ? "" : "?prepareThreshold=0");
  private static final boolean HAS_HOOK = System.getenv("POOL_HOOK") != null;
  private static final ThreadLocal<String> TENANT = new ThreadLocal<>();

  private interface Login {
    void changeTo(String user) throws SQLException;
  }

  private record Pool(DataSource source, Login login) {}

  /** HikariCP has no checkout hook, so applications override this method. */
  public static final class TenantDataSource extends HikariDataSource {
    @Override
    public Connection getConnection() throws SQLException {
      Objects.requireNonNull(TENANT.get(), "this thread has no tenant");
      return super.getConnection();
    }
  }

  private static Pool hikari() {
    HikariDataSource pool = HAS_HOOK ? new TenantDataSource() : new HikariDataSource();
    pool.setJdbcUrl(URL);
    pool.setUsername(System.getenv("PGUSER"));
    pool.setMinimumIdle(1);
    pool.setMaximumPoolSize(SIZE);
    pool.setConnectionTimeout(PATIENCE.toMillis());
    return new Pool(pool, user -> {
      pool.getHikariConfigMXBean().setUsername(user);
      pool.getHikariPoolMXBean().softEvictConnections();
    });
  }

  private static Pool dbcp() {
    BasicDataSource pool = new BasicDataSource();
    pool.setUrl(URL);
    pool.setUsername(System.getenv("PGUSER"));
    pool.setMaxTotal(SIZE);
    pool.setMaxWait(PATIENCE);
    return new Pool(pool, user -> {
      pool.setUsername(user);
      pool.restart();
    });
  }

  private final Pool pool;
  private final Leases leases;
  private final Map<String, CountDownLatch> gates = new ConcurrentHashMap<>();

  private Application(Pool pool, LeaseSettings settings) {
    this.pool = pool;
    this.leases = new Leases(pool.source(), settings);
  }

  private static Application with(String pool) {
    return switch (pool) {
      case "hikari" -> new Application(hikari(), new LeaseSettings());
      case "dbcp" -> new Application(dbcp(), new LeaseSettings());
      case "dbcp_waits" -> new Application(dbcp(), new LeaseSettings().waits(2));
      default -> throw new IllegalArgumentException(pool);
    };
  }

  /** Serves each line of the input in a new thread. */
  public static void main(String[] arguments) throws IOException {
    Application application = with(arguments[0]);
    new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines()
        .forEach(line -> new Thread(() -> application.serve(line)).start());
    System.exit(0);
  }

  private void serve(String line) {
    Iterator<String> words = List.of(line.split(" ")).iterator();
    String request = words.next();
    try {
      perform(words, null, null);
      tell("end " + request + " done");
    } catch (Exception error) {
      error.printStackTrace();
      tell("end " + request + " " + error.toString().replace('\n', ' '));
    }
  }

  private void perform(Iterator<String> steps, Lease lease, Connection db) throws Exception {
    while (steps.hasNext()) {
      String[] step = steps.next().split(":");
      switch (step[0]) {
        case "lease" -> {
          Leases.Options options = new Leases.Options(seconds(step[2])).waitFor(seconds(step[3]));
          if (!leases.run(step[1], options, held -> perform(steps, held, db))) {
            throw new IllegalStateException("not acquired");
          }
        }
        case "begin" -> {
          try (Connection begun = pool.source().getConnection();
              Statement sql = begun.createStatement()) {
            begun.setAutoCommit(false);
            sql.execute(System.getenv("POOL_QUERY"));
            perform(steps, lease, begun);
            begun.commit();
          }
        }
        case "fence" -> lease.fence(db);
        case "pause" -> {
          tell("paused " + step[1]);
          gate(step[1]).await();
        }
        case "resume" -> gate(step[1]).countDown();
        case "login" -> pool.login().changeTo(step[1]);
        case "tenant" -> TENANT.set(step[1]);
        case "close" -> ((AutoCloseable) pool.source()).close();
        default -> throw new IllegalArgumentException(step[0]);
      }
    }
  }

  private CountDownLatch gate(String name) {
    return gates.computeIfAbsent(name, _ -> new CountDownLatch(1));
  }

  private static Duration seconds(String number) {
    return Duration.ofSeconds(Long.parseLong(number));
  }

  private static void tell(String text) {
    System.out.println(System.currentTimeMillis() / 1000 + " " + text);
  }
}

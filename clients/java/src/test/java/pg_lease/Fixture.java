package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** What all tests share. They need the throw-away server of test/harness/beside-server. */
@Timeout(180)
abstract class Fixture {
  static final Duration TTL = Duration.ofSeconds(30);
  static final Duration SHORT_TTL = Duration.ofSeconds(6);
  static final Leases.Options OPTIONS = new Leases.Options(TTL);
  static final String URL = url("jobs", System.getenv("PGUSER"));
  static final String CLASS_PATH = System.getProperty("java.class.path");
  static final Leases.Work<RuntimeException> NEVER = _ -> {
    throw new AssertionError("the work has run");
  };
  static final Logger LOG = Logger.getLogger("pg_lease");

  private final Deque<AutoCloseable> resources = new ArrayDeque<>();
  private final Queue<String> messages = new ConcurrentLinkedQueue<>();

  final Leases leases = closing(new Leases(URL, null, null));

  @BeforeEach
  void freeLeases() throws Exception {
    LeaseTesting.freeAll(leases);
    LOG.setFilter(entry -> messages.add(entry.getMessage()));
  }

  @AfterEach
  void cleanUp() throws Exception {
    boolean isInterrupted = Thread.interrupted();
    for (AutoCloseable resource : resources) {
      resource.close();
    }
    assertFalse(isInterrupted);
  }

  /** Closes a resource after the test. */
  final <T extends AutoCloseable> T closing(T resource) {
    resources.addFirst(resource);
    return resource;
  }

  final Leases named(String application) {
    return closing(new Leases(URL + "&ApplicationName=" + application, null, null));
  }

  final HikariDataSource pool(int size) {
    HikariDataSource pool = closing(new HikariDataSource());
    pool.setJdbcUrl(URL);
    pool.setMaximumPoolSize(size);
    return pool;
  }

  final Connection transaction(String url) throws SQLException {
    Connection db = closing(DriverManager.getConnection(url));
    db.setAutoCommit(false);
    return db;
  }

  /** Stops all statements about leases, until the transaction of the result ends. */
  final Connection lockTable() throws SQLException {
    Connection db = transaction(URL);
    db.createStatement().execute("LOCK TABLE dist_lock");
    return db;
  }

  final boolean hasLogged(String text) throws Exception {
    return logged(text) > 0;
  }

  final long logged(String text) throws Exception {
    Log.warn("end of the log", null);
    eventually(() -> messages.remove("end of the log"));
    return messages.stream().filter(message -> message.contains(text)).count();
  }

  final Process java(String path, String... arguments) throws IOException {
    ProcessBuilder command = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
        "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path);
    command.command().addAll(List.of(arguments));
    Process process = command.redirectErrorStream(true).start();
    closing(() -> process.destroyForcibly().waitFor());
    return process;
  }

  /** Starts pgbouncer, and returns its URL. */
  final String startPooler(Path dir) throws Exception {
    int port = freePort();
    Path settings = Files.write(dir.resolve("pgbouncer.ini"), List.of(
        "[databases]", "jobs = host=127.0.0.1 user=app port=" + System.getenv("PGPORT"),
        "[pgbouncer]", "listen_addr = 127.0.0.1", "listen_port = " + port, "unix_socket_dir =",
        "auth_type = any", "pool_mode = transaction", "default_pool_size = 1",
        "ignore_startup_parameters = extra_float_digits",
        System.getProperty("user.name").equals("root") ? "user = nobody" : ""));
    Process pooler = new ProcessBuilder("/usr/sbin/pgbouncer", settings.toString()).start();
    closing(() -> pooler.destroyForcibly().waitFor());
    assertTrue(pooler.errorReader().lines().anyMatch(line -> line.contains("process up")));
    return "jdbc:postgresql://127.0.0.1:" + port + "/jobs?user=app";
  }

  static void signal(Process process, String name) throws Exception {
    output(new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid()).start());
  }

  static int freePort() throws IOException {
    try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
      return free.getLocalPort();
    }
  }

  static String output(Process process) throws Exception {
    String text = new String(process.getInputStream().readAllBytes());
    assertEquals(0, process.waitFor(), text);
    return text;
  }

  static LockConfiguration task(String name, int seconds, int least) {
    return new LockConfiguration(
        ClockProvider.now(), name, Duration.ofSeconds(seconds), Duration.ofSeconds(least));
  }

  static void inThreads(int count, Part part) throws Exception {
    CompletableFuture.allOf(IntStream.range(0, count).mapToObj(thread -> Background.start(() -> {
      part.run(thread);
      return null;
    })).toArray(CompletableFuture<?>[]::new)).get();
  }

  static CompletableFuture<?> interruptWhenQueued() {
    Thread thread = Thread.currentThread();
    return Background.start(() -> {
      awaitWaiters(1);
      thread.interrupt();
      return null;
    });
  }

  /** Waits for a condition, but not so long that a lease with the usual ttl expires. */
  static void eventually(Callable<Boolean> condition) throws Exception {
    Instant end = Instant.now().plus(TTL.dividedBy(2));
    while (!condition.call()) {
      assertTrue(Instant.now().isBefore(end), "the condition comes true in time");
      Thread.sleep(20);
    }
  }

  static void await(String condition) throws Exception {
    await(URL, condition);
  }

  static void await(String where, String condition) throws Exception {
    try (Connection db = DriverManager.getConnection(where)) {
      eventually(() -> Boolean.TRUE.equals(Session.firstValue(db, condition)));
    }
  }

  static void awaitWaiters(int count) throws Exception {
    await("SELECT count(*) = " + count + " FROM lease_waiters WHERE kind = 'acquire'");
  }

  /** Waits for statements that a lock on the table has stopped. */
  static void awaitBlocked(int count) throws Exception {
    await("SELECT count(*) >= " + count + " FROM pg_stat_activity WHERE wait_event = 'relation'");
  }

  static String url(String database, String user) {
    // The tests free all leases. So they refuse any other server that the environment names.
    Objects.requireNonNull(System.getenv("LEASE_SOCKET_DIR"),
        "these tests need a temporary server: run make test-clients LANGS=java");
    return String.format("jdbc:postgresql://%s:%s/%s?user=%s",
        System.getenv("PGHOST"), System.getenv("PGPORT"), database, user);
  }

  /** Creates an empty database, and returns its URL. */
  static String database(String name, String... options) throws SQLException {
    sql("DROP DATABASE IF EXISTS " + name + " WITH (FORCE)");
    sql("CREATE DATABASE " + name + " " + String.join(" ", options));
    return URL.replace("/jobs", "/" + name);
  }

  static Connection connect() throws SQLException {
    return DriverManager.getConnection(URL);
  }

  static Object sqlState(Executable call) {
    return assertThrows(SQLException.class, call).getSQLState();
  }

  static void awaitState(String state, String lease) throws Exception {
    await("SELECT state = '" + state + "' FROM leases WHERE name = '" + lease + "'");
  }

  static Object state(String lease) throws SQLException {
    return sql("SELECT state FROM leases WHERE name = '" + lease + "'");
  }

  static Object sql(String statement) throws SQLException {
    return sql(URL, statement);
  }

  /** Returns the first value of the first row, or the number of rows that were changed. */
  static Object sql(String where, String statement) throws SQLException {
    try (Connection db = DriverManager.getConnection(where);
        Statement query = db.createStatement()) {
      if (!query.execute(statement)) {
        return query.getUpdateCount();
      }
      ResultSet rows = query.getResultSet();
      return rows.next() ? rows.getObject(1) : null;
    }
  }

  interface Part {
    void run(int thread) throws Exception;
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.SocketAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.List;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.CyclicBarrier;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.postgresql.ds.PGSimpleDataSource;

/** URLs, and lists of hosts that include a standby. */
final class HostsTest extends Fixture {
  private static final String READ_ONLY = "25006";

  private final List<Function<String, Leases>> ways = List.of(
      url -> new Leases(url, null, null),
      url -> new Leases(simple(url)),
      url -> new Leases(hikari(url)),
      url -> {
        HikariDataSource pool = hikari(null);
        pool.setDataSource(simple(url));
        return new Leases(pool);
      });

  private static PGSimpleDataSource simple(String url) {
    PGSimpleDataSource source = new PGSimpleDataSource();
    source.setUrl(url);
    return source;
  }

  private HikariDataSource hikari(String url) {
    HikariDataSource pool = pool(2);
    pool.setJdbcUrl(url);
    return pool;
  }

  private Object refusal(Leases others) {
    return sqlState(() -> closing(others).run("job", TTL, NEVER));
  }

  @Test
  void primaryIsChosenUnlessTheApplicationSaysOtherwise(@TempDir Path dir) throws Exception {
    Server standby = closing(Server.standby());
    String url = URL.replace("//", "//127.0.0.1:" + standby.port + ",");
    for (Function<String, Leases> way : ways) {
      assertTrue(closing(way.apply(url)).run("job", TTL, Lease::check));
      assertEquals(READ_ONLY, refusal(way.apply(url + "&targetServerType=any")));
      assertEquals(READ_ONLY, refusal(way.apply(Server.url(standby))));
    }
    HikariDataSource pool = hikari(url);
    pool.addDataSourceProperty("targetServerType", "any");
    assertEquals(READ_ONLY, refusal(new Leases(pool)));

    String hosts = "host=127.0.0.1,127.0.0.1\nuser=postgres\ndbname=jobs\nport="
        + standby.port + "," + System.getenv("PGPORT") + "\n";
    Path services = Files.writeString(dir.resolve("services"),
        "[plain]\n" + hosts + "[any]\n" + hosts + "targetServerType=any\n");
    System.setProperty("org.postgresql.pgservicefile", services.toString());
    closing(() -> System.clearProperty("org.postgresql.pgservicefile"));
    assertTrue(closing(new Leases("jdbc:postgresql://?service=plain", null, null))
        .run("job", TTL, Lease::check));
    assertEquals(READ_ONLY, refusal(new Leases("jdbc:postgresql://?service=any", null, null)));
  }

  @Test
  void jobsShareTheConnectionsOfFullPrimary() throws Exception {
    // Each machine has its own role, because its pool stays open until the end of the test.
    List<String> roles = IntStream.range(0, ways.size() + 1).mapToObj(i -> "crowded" + i).toList();
    for (String role : roles) {
      sql("CREATE ROLE " + role + " LOGIN CONNECTION LIMIT 2");
      closing(() -> sql("DROP ROLE " + role));
    }
    String hosts = ",127.0.0.1:" + closing(Server.standby()).port + "/jobs";
    List<String> urls =
        roles.stream().map(role -> url("jobs", role).replace("/jobs", hosts)).toList();
    for (int i = 0; i < ways.size(); i++) {
      runManyJobs(ways.get(i).apply(urls.get(i)));
    }
    // The driver would remember for 10 s that the primary has refused the other machines.
    runManyJobs(
        new Leases(urls.getLast() + "&targetServerType=primary&hostRecheckSeconds=0", null, null));
  }

  private void runManyJobs(Leases machine) throws Exception {
    try (machine) {
      assertTrue(machine.run("first", TTL, _ -> inThreads(8, thread -> {
        for (int i = 0; i < 5; i++) {
          assertTrue(machine.run("job " + thread, OPTIONS.once(UUID.randomUUID().toString()),
              Lease::check));
        }
      })));
    }
  }

  @Test
  void jobsSurviveSwitchover() throws Exception {
    Server old = closing(Server.primary());
    Server next = closing(Server.standbyOf(old));
    String url = Server.url(old, next);
    List<Leases> machines = ways.stream().map(way -> closing(way.apply(url))).toList();
    CyclicBarrier switchover = new CyclicBarrier(machines.size(), () -> assertDoesNotThrow(() -> {
      old.control("stop", "-m", "fast");
      old.startAsStandby();
      next.control("promote");
    }));
    inThreads(machines.size(), i -> assertTrue(machines.get(i).run("job " + i, TTL, lease -> {
      switchover.await();
      Object now = sql("SELECT now()::text");
      await(Server.url(next),
          "SELECT renewed_at > '" + now + "' FROM leases WHERE name = '" + lease.name() + "'");
    })));
    assertEquals(0L, sql(Server.url(next), "SELECT count(*) FROM leases WHERE state = 'held'"));
  }

  @Test
  void jobsReachTheLastHostRightAfterItsPromotion() throws Exception {
    Server other = closing(Server.standby());
    Server next = closing(Server.standby("-c lease.failover_grace=0"));
    String url = Server.url(other, next);
    List<Leases> machines = ways.stream().map(way -> closing(way.apply(url))).toList();
    for (Leases machine : machines) {
      // This leaves both hosts in the driver's cache as standbys.
      assertThrows(SQLException.class, () -> machine.run("job", TTL, NEVER));
    }
    assertEquals(READ_ONLY, refusal(new Leases(url, null, null)));
    assertEquals("08001", refusal(new Leases(url + "&targetServerType=primary", null, null)));
    next.control("promote");
    if (sql("SELECT to_regnamespace('lease_internal')") != null) {
      sql(Server.url(next), "CALL lease_internal.configure('failover_grace', '0')");
    }
    for (Leases machine : machines) {
      assertTrue(machine.run("job", TTL, Lease::check));
    }
  }

  @Test
  void jobsPassTwoPgpoolsThatSendQueriesToStandby(@TempDir Path dir) throws Exception {
    Server standby = closing(Server.standby());
    String url = "jdbc:postgresql://" + startPgpool(dir.resolve("first"), standby) + ","
        + startPgpool(dir.resolve("second"), standby) + "/jobs?user=postgres";
    assertEquals("on", sql(url, "SHOW transaction_read_only"));
    for (Function<String, Leases> way : ways) {
      assertTrue(closing(way.apply(url)).run("job", TTL, Lease::check));
    }
  }

  /** Starts a Pgpool that sends every query to the standby if it can, and returns its address. */
  private String startPgpool(Path dir, Server standby) throws Exception {
    int port = freePort();
    Path settings = Files.writeString(Files.createDirectory(dir).resolve("pgpool.conf"),
        """
        backend_clustering_mode = 'streaming_replication'
        listen_addresses = '127.0.0.1'
        port = %d
        pcp_listen_addresses = ''
        socket_dir = '%2$s'
        pcp_socket_dir = '%2$s'
        logdir = '%2$s'
        pid_file_name = '%2$s/pid'
        pool_passwd = ''
        num_init_children = 12
        sr_check_user = 'postgres'
        backend_hostname0 = '127.0.0.1'
        backend_port0 = %3$s
        backend_weight0 = 0
        backend_hostname1 = '127.0.0.1'
        backend_port1 = %4$d
        backend_weight1 = 1
        """.formatted(port, dir, System.getenv("PGPORT"), standby.port));
    Path log = dir.resolve("log");
    Process pgpool = new ProcessBuilder("/usr/sbin/pgpool", "-n", "-f", settings.toString())
        .redirectErrorStream(true).redirectOutput(log.toFile()).start();
    closing(() -> {
      signal(pgpool, "INT"); // After TERM, it would wait for its clients.
      pgpool.waitFor();
    });
    eventually(() -> Files.readString(log).contains("successfully started"));
    return "127.0.0.1:" + port;
  }

  @Test
  void roleMayBeReadOnlyUntilThePoolsHookHasRun() throws Exception {
    sql("CREATE ROLE reader LOGIN; ALTER ROLE reader SET default_transaction_read_only = on");
    closing(() -> sql("DROP ROLE reader"));
    String host = "//127.0.0.1:" + System.getenv("PGPORT") + ",";
    HikariDataSource pool = hikari(url("jobs", "reader").replace("//", host));
    pool.setConnectionInitSql("SET default_transaction_read_only = off");
    assertTrue(closing(new Leases(pool)).run("job", TTL, Lease::check));
  }

  /** Makes each connect take longer than a millisecond, as it does on a real network. */
  private void slowDownConnects() {
    ProxySelector usual = ProxySelector.getDefault();
    closing(() -> ProxySelector.setDefault(usual));
    ProxySelector.setDefault(new ProxySelector() {
      @Override
      public List<Proxy> select(URI uri) {
        assertDoesNotThrow(() -> Thread.sleep(5));
        return List.of(Proxy.NO_PROXY);
      }

      @Override
      public void connectFailed(URI uri, SocketAddress address, IOException error) {
        usual.connectFailed(uri, address, error);
      }
    });
  }

  @Test
  void jobGetsPastUnresponsiveHost() throws Exception {
    slowDownConnects();
    ServerSocket hung = closing(new ServerSocket(0, 50, InetAddress.getLoopbackAddress()));
    // A PGSimpleDataSource keeps its own timeouts, and by default has none for the login.
    String url =
        URL.replace("//", "//127.0.0.1:" + hung.getLocalPort() + ",") + "&socketTimeout=11";
    List<Leases> machines = ways.stream().map(way -> closing(way.apply(url))).toList();
    inThreads(machines.size(), i -> assertTrue(machines.get(i).run("job " + i, TTL, Lease::check)));
  }

  @ParameterizedTest
  @CsvSource(delimiter = '|', textBlock =
      """
      jdbc:postgresql:jobs?connectTimeout=20                       | 20
      jdbc:postgresql://[::1]:5433/jobs?user=app&connectTimeout=20 | 20
      jdbc:otel:postgresql://db/jobs?connectTimeout=20             | 20
      jdbc:postgresql://db/jobs?connectTimeout=soon                | 0
      jdbc:postgresql://db/jobs                                    | 15
      jdbc:unknown:jobs                                            | 15
      """)
  void connectTimeoutOfTheUrlComesFirst(String url, int seconds) {
    Properties given = new Properties();
    given.put("connectTimeout", 15);
    assertEquals(seconds, DriverSettings.connectTimeout(url, given));
  }
}

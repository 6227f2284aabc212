package pg_lease;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CyclicBarrier;
import java.util.function.Function;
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
  void jobGetsPastUnresponsiveHost() throws Exception {
    ServerSocket hung = closing(new ServerSocket(0, 50, InetAddress.getLoopbackAddress()));
    // A PGSimpleDataSource keeps its own timeouts, and by default has none for the login.
    String url =
        URL.replace("//", "//127.0.0.1:" + hung.getLocalPort() + ",") + "&socketTimeout=11";
    List<Leases> machines = ways.stream().map(way -> closing(way.apply(url))).toList();
    inThreads(machines.size(), i -> assertTrue(machines.get(i).run("job " + i, TTL, Lease::check)));
  }

  @ParameterizedTest
  @CsvSource(delimiter = '|', textBlock = """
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

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledForJreRange;

/** Virtual threads, whose sockets an interrupt closes. */
@EnabledForJreRange(minVersion = 21)
final class VirtualThreadsTest extends Fixture {
  private ExecutorService threads;

  @BeforeEach
  void start() throws Exception {
    threads = (ExecutorService)
        Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
  }

  @Test
  void thousandThreadsHoldLeasesOnSixConnections() throws Exception {
    Leases others = named("virtual");
    List<Future<Lease>> held = threads.invokeAll(IntStream.range(0, 1000)
        .<Callable<Lease>>mapToObj(i -> () -> others.acquire("virtual " + i, TTL)).toList());
    assertEquals(true,
        sql("SELECT count(*) <= 6 FROM pg_stat_activity WHERE application_name = 'virtual'"));
    for (Future<Lease> lease : held) {
      lease.get().release();
    }
  }

  @Test
  void socketThatTheLossHasClosedShowsTheLoss() throws Exception {
    Future<SQLException> error = threads.submit(() -> assertThrows(SQLException.class,
        () -> leases.run("socket", TTL, lease -> sql("SELECT pg_sleep(19)"))));
    await("SELECT true FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(19)'");
    LeaseTesting.lose(leases, "socket");
    assertTrue(Lost.behind(error.get()).isPresent());
  }

  @Test
  void interruptedThreadReleasesAndStaysInterrupted() throws Exception {
    assertTrue(threads.submit(() -> leases.run("flag", TTL,
        lease -> Thread.currentThread().interrupt()) && Thread.interrupted()).get());
    assertEquals("free", state("flag"));
  }
}

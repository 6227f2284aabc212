package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Virtual threads, whose sockets an interrupt closes. */
final class VirtualThreadsTest extends Fixture {
  private final ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();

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
        () -> leases.run("socket", TTL, _ -> sql("SELECT pg_sleep(19)"))));
    await("SELECT true FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(19)'");
    LeaseTesting.lose(leases, "socket");
    assertTrue(Lost.behind(error.get()).isPresent());
  }

  /** One name goes in a batch, which its caller can leave. Two names have their own statement. */
  @ParameterizedTest
  @ValueSource(strings = {"one", "one,two"})
  void grantAfterAnInterruptIsReleased(String names) throws Exception {
    leases.acquire("one", TTL).release();
    final Object grants = sql("SELECT grants FROM leases WHERE name = 'one'");
    final Connection stall = lockTable();
    CompletableFuture<Thread> thread = new CompletableFuture<>();
    final Future<?> call = threads.submit(() -> {
      thread.complete(Thread.currentThread());
      return assertThrows(InterruptedException.class,
          () -> leases.tryAcquire(List.of(names.split(",")), TTL));
    });
    awaitBlocked(1);
    thread.get().interrupt();
    if (names.equals("one")) {
      call.get();
    }
    stall.rollback();
    call.get();
    await("SELECT state = 'free' AND grants > " + grants + " FROM leases WHERE name = 'one'");
  }

  @Test
  void interruptEndsStatementThatHasNoAnswer() throws Exception {
    lockTable();
    CompletableFuture<Thread> thread = new CompletableFuture<>();
    final Future<?> call = threads.submit(() -> {
      thread.complete(Thread.currentThread());
      return assertThrows(InterruptedException.class,
          () -> leases.tryAcquire(List.of("stalled", "too"), TTL));
    });
    awaitBlocked(1);
    thread.get().interrupt();
    call.get(8, TimeUnit.SECONDS); // the statement itself has 10 seconds
  }

  @Test
  void lateBatchHoldsBackNoCallAndEachHasItsTimeLimit() throws Exception {
    final Connection stall = lockTable();
    final Future<Lease> patient = threads.submit(() -> leases.tryAcquire("patient", TTL));
    awaitBlocked(1);
    Future<?> hasty = threads.submit(
        () -> sqlState(() -> leases.tryAcquire("hasty", Duration.ofSeconds(1))));
    awaitBlocked(2);
    assertEquals("08006", hasty.get());
    stall.rollback();
    patient.get().release();
  }

  /** Without overlap, a second batch never starts before the first one is 100 ms old. */
  @Test
  void batchesOverlapOnSlowServer() throws Exception {
    Connection db = closing(connect());
    String blocked = " FROM pg_stat_activity WHERE wait_event = 'relation'";
    eventually(() -> {
      List<Future<Boolean>> calls = new ArrayList<>();
      Object isOverlapping;
      try (Connection stall = lockTable()) {
        for (String name : List.of("first", "second")) {
          calls.add(threads.submit(() -> leases.run(name, TTL, Lease::check)));
          eventually(() ->
              (Long) Session.firstValue(db, "SELECT count(*)" + blocked) == calls.size());
        }
        isOverlapping = Session.firstValue(db,
            "SELECT max(xact_start) - min(xact_start) < '50 ms'" + blocked);
      }
      for (Future<Boolean> call : calls) {
        assertTrue(call.get());
      }
      return (Boolean) isOverlapping;
    });
  }

  @Test
  void interruptedThreadReleasesAndStaysInterrupted() throws Exception {
    assertTrue(threads.submit(() -> leases.run("flag", TTL,
        _ -> Thread.currentThread().interrupt()) && Thread.interrupted()).get());
    assertEquals("free", state("flag"));
  }
}

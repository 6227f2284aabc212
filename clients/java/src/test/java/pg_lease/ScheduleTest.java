package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.SQLException;
import java.time.Duration;
import java.time.LocalTime;
import java.time.Period;
import java.time.ZoneOffset;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The interrupts, threads and options of a schedule. The conformance tests have its rules. */
final class ScheduleTest extends Fixture {
  // The period is half over, so the next one does not begin during a test.
  private static final Leases.Options DAILY = OPTIONS.oncePer(Period.ofDays(1)).zone(ZoneOffset.UTC)
      .start(Duration.ofHours(LocalTime.now(ZoneOffset.UTC).plusHours(12).getHour()))
      .attempts(3).retryAfter(Duration.ofMillis(10));

  private final Semaphore starts = new Semaphore(0);

  private Loop start(Thread.Builder threads, String name, Leases.Work<?> job) {
    FutureTask<Void> result = new FutureTask<>(() -> {
      leases.schedule(name, DAILY, job);
      return null;
    });
    return new Loop(threads.start(result), result);
  }

  private Loop start(Leases.Work<?> job) {
    return start(Thread.ofPlatform(), "job", job);
  }

  private void sleepUntilInterrupted(Lease lease) throws InterruptedException {
    starts.release();
    Thread.sleep(TTL);
  }

  private static Object runs() throws SQLException {
    return sql("SELECT string_agg(state, ' ' ORDER BY attempt) FROM lease_runs WHERE name = 'job'");
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void interruptOfLossDoesNotEndTheSchedule(boolean isVirtual) throws Exception {
    final Loop loop = start(isVirtual ? Thread.ofVirtual() : Thread.ofPlatform(), "job", lease -> {
      assertEquals(isVirtual, Thread.currentThread().isVirtual());
      try {
        if (lease.runAttempt() == 1) {
          sleepUntilInterrupted(lease);
        }
      } catch (InterruptedException _) {
        Thread.currentThread().interrupt();
      }
    });
    starts.acquire();
    LeaseTesting.lose(leases, "job");
    await("SELECT state = 'succeeded' FROM lease_runs WHERE name = 'job' AND attempt = 2");
    assertEquals(1, logged("of lease \"job\" has failed: lost lease \"job\""));
    assertFalse(loop.result.isDone());
    loop.thread.interrupt();
    loop.assertInterrupted();
  }

  @Test
  void interruptOfLossDoesNotHideThatOfTheApplication() throws Exception {
    CompletableFuture<Void> mayReturn = new CompletableFuture<>();
    Loop loop = start(_ -> {
      starts.release();
      mayReturn.join();
    });
    starts.acquire();
    LeaseTesting.lose(leases, "job");
    loop.thread.interrupt();
    mayReturn.complete(null);
    loop.assertInterrupted();
    assertEquals(0, starts.availablePermits());
  }

  @Test
  void jobThatSwallowsTheInterruptHasFailedAndTheScheduleEnds() throws Exception {
    Loop loop = start(
        lease -> assertThrows(InterruptedException.class, () -> sleepUntilInterrupted(lease)));
    starts.acquire();
    loop.thread.interrupt();
    loop.assertInterrupted();
    assertEquals("failed", runs());
    assertEquals("free", state("job"));
  }

  @Test
  void noThrowableOfTheJobEndsTheSchedule() throws Exception {
    final Loop loop = start(lease -> {
      switch (lease.runAttempt()) {
        case 1 -> throw new StackOverflowError();
        case 2 -> throw new InterruptedException("of another thread");
        default -> lease.check();
      }
    });
    eventually(() -> "failed failed succeeded".equals(runs()));
    assertEquals(1, logged("has failed: java.lang.StackOverflowError"));
    assertEquals(1, logged("has failed: of another thread"));
    leases.close();
    loop.result.get();
  }

  @Test
  void closeRecordsTheFailuresOfManyJobsBeforeItReturns() throws Exception {
    List<Loop> loops = IntStream.range(0, 50)
        .mapToObj(i -> start(Thread.ofVirtual(), "job " + i, this::sleepUntilInterrupted)).toList();
    starts.acquire(loops.size());
    leases.close();
    assertEquals(50L, sql("SELECT count(*) FROM lease_runs WHERE state = 'failed'"));
    for (Loop loop : loops) {
      loop.result.get();
    }
    assertThrows(IllegalStateException.class, () -> leases.schedule("job", DAILY, NEVER));
  }

  @Test
  void jobMayCloseTheLeasesObjectWithoutWaitingForItself() throws Exception {
    CountDownLatch isPrompt = new CountDownLatch(1);
    leases.schedule("job", DAILY, _ -> {
      long began = Clock.now();
      leases.close();
      assertTrue(Clock.now() - began < Timeouts.CLOSE_TIMEOUT);
      isPrompt.countDown();
    });
    assertEquals(0, isPrompt.getCount());
    assertEquals("failed", runs());
  }

  @Test
  void wrongOptionsAndDatabaseFailAtTheStart() {
    for (Leases.Options wrong : List.of(OPTIONS.attempts(2), OPTIONS.oncePer(TTL),
        DAILY.waitFor(TTL), DAILY.keep(TTL), DAILY.once("key"), DAILY.grace(TTL))) {
      assertThrows(IllegalArgumentException.class, () -> leases.schedule("job", wrong, NEVER));
    }
    assertThrows(IllegalArgumentException.class, () -> leases.run("job", DAILY, NEVER));
    assertThrows(IllegalArgumentException.class, () -> leases.acquire("job", OPTIONS.within(TTL)));
    assertEquals("22023",
        sqlState(() -> leases.schedule("job", DAILY.within(Duration.ZERO), NEVER)));
    Leases mistyped = closing(new Leases(url("missing", "postgres"), null, null));
    assertEquals("3D000", sqlState(() -> mistyped.schedule("job", DAILY, NEVER)));
  }

  /** A call of schedule() in another thread. */
  private record Loop(Thread thread, Future<Void> result) {
    void assertInterrupted() {
      assertInstanceOf(InterruptedException.class,
          assertThrows(ExecutionException.class, result::get).getCause());
    }
  }
}

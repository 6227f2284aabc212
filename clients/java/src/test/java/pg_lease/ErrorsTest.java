package pg_lease;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** The library keeps working after an error that it cannot even report. */
final class ErrorsTest extends Fixture {
  @Test
  void jobIsRenewedAndInterruptedAfterTheHeapWasFull() throws Exception {
    output(java(CLASS_PATH, "-Xmx16m", FullHeap.class.getName(), URL));
  }

  @Test
  void unprintableErrorOfJobIsRecordedAndRethrown() throws Exception {
    Unprintable error = new Unprintable();
    Leases.Work<Unprintable> job = _ -> {
      throw error;
    };
    Throwable thrown =
        assertThrows(Unprintable.class, () -> leases.run("job", OPTIONS.once("key"), job));
    assertEquals(Unprintable.class.getName(),
        sql("SELECT detail FROM lease_runs WHERE name = 'job' AND state = 'failed'"));
    assertSame(error, thrown);
    assertEquals("free", state("job"));
  }

  @Test
  void queueContinuesAfterUnprintableErrorOfTask() throws Exception {
    Background.Serial queue = new Background.Serial(2);
    CountDownLatch next = new CountDownLatch(1);
    queue.run(() -> {
      throw new Unprintable();
    });
    queue.run(next::countDown);
    eventually(() -> next.getCount() == 0);
  }

  @Test
  void eventsContinueAfterUnprintableErrorOfListener() throws Exception {
    Queue<String> kinds = new ConcurrentLinkedQueue<>();
    LeaseSettings settings = new LeaseSettings().onEvent(event -> {
      kinds.add(event.kind());
      throw new Unprintable();
    });
    closing(new Leases(URL, null, null, settings)).run("job", TTL, Lease::check);
    eventually(() -> kinds.contains("release"));
    assertTrue(hasLogged("onEvent failed"));
  }

  private static final class Unprintable extends RuntimeException {
    private static final long serialVersionUID = 1L;

    @Override
    public String getMessage() {
      throw new Unprintable();
    }
  }

  /** Fills the heap while a renewal is due, and then runs a job that loses its lease. */
  static final class FullHeap {
    private static final Duration JOB_TTL = Duration.ofSeconds(3);
    private static Object[] garbage;

    public static void main(String[] arguments) throws Exception {
      Semaphore renewals = new Semaphore(0);
      Leases leases = new Leases(arguments[0], null, null, new LeaseSettings().onEvent(event -> {
        if (event.name().equals("later") && event.kind().equals("renewal")) {
          renewals.release();
        }
      }));
      leases.acquire("earlier", JOB_TTL);
      fillHeapFor(JOB_TTL.dividedBy(2));
      assertThrows(Lost.class, () -> leases.run("later", JOB_TTL, lease -> {
        assertTrue(assertDoesNotThrow(() -> renewals.tryAcquire(20, TimeUnit.SECONDS)), "renewed");
        lease.stopRenewing();
        assertThrows(InterruptedException.class, () -> Thread.sleep(20_000));
      }));
    }

    private static void fillHeapFor(Duration duration) {
      long until = System.nanoTime() + duration.toNanos();
      int size = 100_000;
      while (size > 1 || System.nanoTime() < until) {
        try {
          Object[] more = new Object[size];
          more[0] = garbage;
          garbage = more;
        } catch (OutOfMemoryError full) {
          size = size > 1 ? size / 10 : 1;
        }
      }
      garbage = null;
    }
  }
}

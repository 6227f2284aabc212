package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** The function for events. */
final class EventsTest extends Fixture {
  private final BlockingQueue<LeaseEvent> events = new LinkedBlockingQueue<>();

  private Leases reporting(Consumer<LeaseEvent> function) {
    return closing(new Leases(URL, null, null, new LeaseSettings().onEvent(function).waits(1)));
  }

  @Test
  void eachNameHasItsGrantAndRenewalsAndOneEnd() throws Exception {
    Leases others = reporting(events::add);
    Lease both = others.acquire(List.of("a", "b"), Duration.ofSeconds(3));
    eventually(() -> events.size() >= 4);
    both.release();
    Lease lost = others.acquire("c", TTL);
    sql("SELECT lease_break('c')");
    assertThrows(Lost.class, lost::release);
    others.acquire("d", TTL).handOver(closing(connect()), "next");
    others.close();
    assertEquals(List.of("grant a", "grant b", "renewal a", "renewal b", "release a", "release b",
        "grant c", "loss c", "grant d", "release d"),
        events.stream().map(event -> event.kind() + " " + event.name()).distinct().toList());
    assertTrue(events.stream().filter(event -> event.name().equals("b"))
        .allMatch(event -> event.token() == both.tokens().get("b")));
  }

  @Test
  void latencyOfGrantHasTheWait() throws Exception {
    final Lease first = leases.acquire("awaited", TTL);
    final Future<Lease> next = Background.start(
        () -> reporting(events::add).acquire("awaited", TTL));
    awaitWaiters(1);
    long began = System.nanoTime();
    sql("SELECT pg_sleep(0.1)");
    long waited = System.nanoTime() - began;
    first.release();
    next.get().release();
    assertTrue(events.take().latency().toNanos() > waited);
  }

  @Test
  void functionThatHangsDelaysNeitherRenewalNorLoss() throws Exception {
    CompletableFuture<Void> end = new CompletableFuture<>();
    Leases others = reporting(event -> end.join());
    assertThrows(Lost.class, () -> others.run("hung", Duration.ofSeconds(3), lease -> {
      await("SELECT renewed_at > acquired_at FROM leases WHERE name = 'hung'");
      sql("SELECT lease_break('hung')");
      Thread.sleep(20_000);
    }));
    end.complete(null);
  }

  @Test
  void errorsAndDroppedEventsAreLoggedWithoutFlood() throws Exception {
    CompletableFuture<Void> end = new CompletableFuture<>();
    Events queue = new Events(event -> {
      end.join();
      events.add(event);
      throw new IllegalStateException("no metrics");
    });
    for (int i = 0; i < 31_000; i++) {
      queue.send("grant", Map.of("flood", 1L), 0);
    }
    end.complete(null);
    eventually(() -> events.size() == 30_000);
    assertEquals(1, logged("dropped an event"));
    assertEquals(1, logged("no metrics"));
  }
}

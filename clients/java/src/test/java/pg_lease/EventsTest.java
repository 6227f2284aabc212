package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** The function for events. */
final class EventsTest extends Fixture {
  private final BlockingQueue<LeaseEvent> events = new LinkedBlockingQueue<>();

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

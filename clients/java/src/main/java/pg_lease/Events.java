package pg_lease;

import java.time.Duration;
import java.util.Map;
import java.util.function.Consumer;

/** Passes events to the application's function, in their order and in a separate thread. */
final class Events {
  private static final int CAPACITY = 30_000; // a round of renewals may have 10,000

  private final Consumer<LeaseEvent> listener; // or null
  private final Background.Serial queue = new Background.Serial(CAPACITY);
  private final Log.Topic errors = new Log.Topic();
  private final Log.Topic drops = new Log.Topic();

  Events(Consumer<LeaseEvent> listener) {
    this.listener = listener;
  }

  /** Reports an event for each lease, with the latency since that time. Never waits. */
  void send(String kind, Map<String, Long> tokens, long since) {
    if (listener == null) {
      return;
    }
    Duration latency = Duration.ofNanos(Clock.now() - since);
    tokens.forEach((name, token) -> {
      LeaseEvent event = new LeaseEvent(kind, name, token, latency);
      if (!queue.run(() -> deliver(event))) {
        drops.warn("dropped an event, because the function of onEvent is too slow", null);
      }
    });
  }

  private void deliver(LeaseEvent event) {
    try {
      listener.accept(event);
    } catch (Throwable error) {
      errors.warn("the function of onEvent failed: " + error, error);
    }
  }

  /** Waits for the events so far, at most until that time. */
  void finish(long until) {
    if (listener != null) {
      queue.finish(until);
      errors.end();
      drops.end();
    }
  }
}

package pg_lease;

import java.time.Duration;
import java.util.Map;
import java.util.function.Consumer;

/**
 * Delivers events to the application's listener, in order and on a separate thread. Any thread may
 * send an event, and none blocks: if the queue is full, the event is dropped.
 */
final class Events {
  private static final int CAPACITY = 30_000; // One round of renewals may produce 10,000 events.

  private final Consumer<LeaseEvent> listener; // The listener is null without onEvent.
  private final Background.Serial queue = new Background.Serial(CAPACITY);
  private final Log.Topic errors = new Log.Topic();
  private final Log.Topic drops = new Log.Topic();

  Events(Consumer<LeaseEvent> listener) {
    this.listener = listener;
  }

  /** Queues an event for each lease, with the latency since that time. */
  void send(String kind, Map<String, Long> tokens, long since) {
    if (listener == null) {
      return;
    }
    Duration latency = Duration.ofNanos(Clock.now() - since);
    tokens.forEach((name, token) -> {
      LeaseEvent event = new LeaseEvent(kind, name, token, latency);
      if (!queue.run(() -> deliver(event))) {
        drops.warn("dropped an event, because onEvent is too slow: avoid blocking in it", null);
      }
    });
  }

  private void deliver(LeaseEvent event) {
    try {
      listener.accept(event);
    } catch (Throwable error) {
      errors.warn("onEvent failed: " + Errors.describe(error), error);
    }
  }

  /** Waits for the events that are queued now, up to a deadline. */
  void finish(long until) {
    if (listener != null) {
      queue.finish(until);
      errors.end();
      drops.end();
    }
  }
}

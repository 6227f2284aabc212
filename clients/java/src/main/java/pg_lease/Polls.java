package pg_lease;

import java.sql.SQLException;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Tries the awaited names that have no connection of their own, together in one statement. */
final class Polls {
  static final long PAUSE = 100 * Times.MILLISECOND;

  private final Calls calls;
  private Map<Holding, CompletableFuture<Boolean>> next = new LinkedHashMap<>();

  Polls(Calls calls) {
    this.calls = calls;
  }

  /**
   * Adds a single lease to the next round. The result is true if the owner may now hold it. A try
   * of its own then tells the token, or the error.
   */
  synchronized CompletableFuture<Boolean> add(Holding holding) {
    if (next.isEmpty()) {
      Alarm.at(Clock.now() + PAUSE, () -> Background.run(this::round));
    }
    return next.computeIfAbsent(holding, key -> new CompletableFuture<>());
  }

  /** Returns false if the round has already begun. */
  synchronized boolean withdraw(Holding holding) {
    return next.remove(holding) != null;
  }

  private void round() {
    Map<Holding, CompletableFuture<Boolean>> results;
    synchronized (this) {
      results = next;
      next = new LinkedHashMap<>();
    }
    try {
      for (List<Holding> batch : Statements.batches(List.copyOf(results.keySet()))) {
        Times times = batch.get(0).times;
        Object[] answers = (Object[]) calls.ask(Clock.now() + times.answer(), times,
            Statements.TRY_EACH, Arrays.copyOf(Statements.columns(batch), 3));
        for (int i = 0; i < answers.length; i++) {
          results.get(batch.get(i)).complete((Boolean) answers[i]);
        }
      }
    } catch (SQLException | InterruptedException expected) {
      // Each thread finds out whether the error concerns its lease.
    } finally {
      results.values().forEach(result -> result.complete(true));
    }
  }
}

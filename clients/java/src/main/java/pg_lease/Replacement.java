package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import pg_lease.Source.Preference;

/**
 * Gets another connection for a renewal that has timed out, but whose long TTL lets it wait longer.
 *
 * <p>Invariant: the renewal is abandoned only once that connection is ready, because a slow server
 * may still respond although it accepts no new connections. An idle session is no replacement,
 * because whatever has stopped the renewal's session has probably stopped that one too.
 *
 * <p>An alarm starts each attempt on a background thread, and only one runs at a time.
 */
final class Replacement {
  private final Backoff backoff = new Backoff(Timeouts.SHORT_BACKOFF);
  private final Connections connections;
  private final int seconds;
  private final CompletableFuture<?> renewal;
  private final Runnable abandon;

  /**
   * Prepares for one renewal.
   *
   * @param seconds the driver's timeout for a new connection
   * @param renewal completes when the renewal has given its session back
   */
  Replacement(Connections connections, int seconds, CompletableFuture<?> renewal,
      Runnable abandon) {
    this.connections = connections;
    this.seconds = seconds;
    this.renewal = renewal;
    this.abandon = abandon;
  }

  /** Connects at that time, unless the renewal has finished by then. */
  void connectAt(long time) {
    Alarm alarm = Alarm.at(time, () -> Background.run(this::connect));
    renewal.thenRun(() -> Alarm.cancel(alarm));
  }

  private void connect() {
    if (connections.isOutdated()) {
      return; // A new connection would have another user.
    }
    try {
      Session session = connections.source.connect(Preference.FASTEST, seconds);
      // Before the renewal has finished, the session would not be reserved for the next one.
      renewal.thenRun(() -> connections.giveBack(session, null));
      abandon.run();
    } catch (SQLException | RuntimeException _) {
      connectAt(backoff.next(Clock.now() + Timeouts.RENEWAL_BACKOFF_WINDOW));
    }
  }
}

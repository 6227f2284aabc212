package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Decides whether {@link Batches} overlap, and opens connections for that. Waiting for the previous
 * batch saves CPU next to the server, but over a network it costs a round trip and a WAL flush.
 *
 * <p>Invariant: a connection is opened only within the option connections, and only if the server
 * has spare slots. If that fails, no call fails, and the {@link Policy} does not change.
 *
 * <p>Any thread may call it. It needs no lock, and opens one connection at a time.
 */
final class Overlap {
  private final Connections connections;
  private final Calls calls;
  private final int maxConnections;
  private final AtomicBoolean isOpening = new AtomicBoolean();
  private volatile long retryAt = Long.MIN_VALUE;
  private volatile long fastAt = Clock.now();
  private volatile boolean isServerSlow;

  Overlap(Connections connections, Calls calls, int maxConnections) {
    this.connections = connections;
    this.calls = calls;
    this.maxConnections = maxConnections;
  }

  /** Compares the time per call, because a busy local server takes long for its large batches. */
  void handleResponse(Session.Response response, int callCount) {
    long now = Clock.now();
    if (now - response.sent() < callCount * Timeouts.FAST_CALL_TIME) {
      fastAt = now;
    }
    isServerSlow = now > fastAt + Timeouts.FAST_CALL_WINDOW;
  }

  /** Returns whether a batch should look for a spare connection instead of waiting for another. */
  boolean isWorthwhile() {
    return isServerSlow && !connections.source.isBorrowing;
  }

  /**
   * Blocks while it asks the server for a spare slot, and then connects in the background. The
   * result completes when that has finished.
   */
  CompletableFuture<Void> openIfAllowed() {
    CompletableFuture<Void> opening = CompletableFuture.completedFuture(null);
    if (!mayOpen() || !isOpening.compareAndSet(false, true)) {
      return opening;
    }
    String user = findUserWithSpareSlots();
    if (user != null) {
      opening = CompletableFuture.runAsync(
          () -> calls.runIfSlotIsFree(() -> open(user)), Background::run);
    }
    return opening.whenComplete((_, _) -> isOpening.set(false));
  }

  private boolean mayOpen() {
    return Clock.now() >= retryAt && !connections.policy.prefersPool()
        && connections.hasFewerThan(maxConnections);
  }

  /** Returns the user of an idle connection, or null unless the server can spare another one. */
  private String findUserWithSpareSlots() {
    try {
      return calls.useSpare(session -> {
        if (session.hasSpareConnections(Clock.now() + Timeouts.STATEMENT_TIMEOUT)) {
          return session.user();
        }
        postpone();
        return null;
      });
    } catch (SQLException | InterruptedException | RuntimeException | Error _) {
      postpone();
      return null;
    }
  }

  private void open(String user) {
    if (!mayOpen()) { // A call may have connected in the meantime.
      return;
    }
    try {
      Session session = connections.source.connectSpare(connections.connectSeconds);
      // Another user could not renew or release the leases that are held.
      if (session != null && session.user().equals(user)) {
        connections.giveBack(session, null);
        return;
      }
      if (session != null) {
        session.disconnect();
      }
    } catch (SQLException | RuntimeException _) {
      // The calls share the connections that are open, and report an outage themselves.
    }
    postpone();
  }

  private void postpone() {
    retryAt = Clock.now() + Timeouts.OVERLAP_RETRY_INTERVAL;
  }
}

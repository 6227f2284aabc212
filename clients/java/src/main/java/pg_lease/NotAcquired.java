package pg_lease;

import java.time.Instant;
import java.util.Optional;

/**
 * Thrown by {@code acquire} if the lease does not become available before the wait times out.
 */
public final class NotAcquired extends RuntimeException {
  private static final long serialVersionUID = 1L;

  private final Instant recoveryEnd;

  NotAcquired(String message, Instant recoveryEnd) {
    super(message);
    this.recoveryEnd = recoveryEnd;
  }

  /**
   * Returns when the server grants leases again, if it is recovering from a failover or crash. The
   * result is empty otherwise, so a web service can respond with 503 or 409 accordingly.
   */
  public Optional<Instant> recoveryEnd() {
    return Optional.ofNullable(recoveryEnd);
  }
}

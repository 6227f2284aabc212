package pg_lease;

/**
 * Thrown by {@code acquire} if the lease does not become available before the wait times out.
 */
public final class NotAcquired extends RuntimeException {
  private static final long serialVersionUID = 1L;

  NotAcquired(String message) {
    super(message);
  }
}

package pg_lease;

/** The lease was not available within the time to wait. */
public final class NotAcquired extends RuntimeException {
  private static final long serialVersionUID = 1L;

  NotAcquired(String message) {
    super(message);
  }
}

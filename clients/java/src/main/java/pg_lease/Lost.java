package pg_lease;

import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;

/** The lease is lost. The work has to stop, because another owner can take the lease. */
public final class Lost extends RuntimeException {
  private static final long serialVersionUID = 1L;

  final transient Lease lease;

  Lost(Lease lease, String message, Throwable cause) {
    super(message, cause);
    this.lease = lease;
  }

  /**
   * Returns the loss behind an exception from {@code run} or from a try statement with a lease.
   *
   * <p>A loss can reach the work as an error of the driver or of a framework: a refused fence, a
   * cancelled statement, a closed socket. That error passes through with a suppressed Lost.
   */
  public static Optional<Lost> behind(Throwable error) {
    Set<Throwable> seen = new HashSet<>();
    return Stream.iterate(error, cause -> cause != null && seen.add(cause), Throwable::getCause)
        .flatMap(cause -> Stream.concat(Stream.of(cause), Stream.of(cause.getSuppressed())))
        .filter(Lost.class::isInstance).map(Lost.class::cast).findFirst();
  }
}

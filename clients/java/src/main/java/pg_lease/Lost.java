package pg_lease;

import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;

/** Thrown when a lease is lost. Stop your job, because another owner can now acquire it. */
public final class Lost extends RuntimeException {
  private static final long serialVersionUID = 1L;

  final transient Lease lease;

  Lost(Lease lease, String message, Throwable cause) {
    super(message, cause);
    this.lease = lease;
  }

  /**
   * Returns the loss that caused an exception from {@code run} or from try-with-resources, if any.
   *
   * <p>A loss can reach your code as an error of the driver or a framework, such as a refused
   * fence, a cancelled statement or a closed socket. The library rethrows that error with a
   * suppressed Lost, which this method finds.
   */
  public static Optional<Lost> behind(Throwable error) {
    Set<Throwable> seen = new HashSet<>();
    return Stream.iterate(error, cause -> cause != null && seen.add(cause), Throwable::getCause)
        .flatMap(cause -> Stream.concat(Stream.of(cause), Stream.of(cause.getSuppressed())))
        .filter(Lost.class::isInstance).map(Lost.class::cast).findFirst();
  }
}

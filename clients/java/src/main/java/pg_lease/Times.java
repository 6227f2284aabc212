package pg_lease;

import java.time.Duration;

/**
 * The times of a lease, in nanoseconds. They are the same as in leasectl and in other languages.
 */
final class Times {
  static final long MILLISECOND = 1_000_000;
  static final long SECOND = 1000 * MILLISECOND;
  static final long NEVER = Long.MAX_VALUE / 4; // sums of a few do not overflow

  final Duration given; // the ttl, which may be longer than NEVER
  final long ttl;
  final long patience; // how long to wait for the lease
  final long grace; // from the signal to the last moment at which the work should end

  Times(Duration ttl, Duration patience, Duration grace) {
    given = ttl;
    this.ttl = nanoseconds(ttl);
    this.patience = nanoseconds(patience);
    this.grace = grace == null ? Math.min(2 * SECOND, this.ttl / 4) : nanoseconds(grace);
    if (this.ttl < SECOND) {
      throw new IllegalArgumentException("the ttl must be at least one second");
    }
    if (this.patience < 0) {
      throw new IllegalArgumentException("the time to wait must not be negative");
    }
    if (this.grace < 0 || this.grace > this.ttl / 2) {
      throw new IllegalArgumentException("the grace must be between 0 and half of the ttl");
    }
  }

  static long nanoseconds(Duration duration) {
    return duration.compareTo(Duration.ofNanos(NEVER)) > 0 ? NEVER : duration.toNanos();
  }

  /** Returns the time for a scheduler that is late, and for clocks that run at other rates. */
  long margin() {
    return Math.min(Math.max(ttl / 50, 20 * MILLISECOND), 500 * MILLISECOND);
  }

  /** Returns the time from a renewal to the signal, if no other renewal succeeds. */
  long useful() {
    return ttl - margin() - grace;
  }

  /** Returns the time from one renewal to the next. */
  long renewal() {
    return ttl / 3;
  }

  /** Returns how long a renewal may have no answer until the connection counts as lost. */
  long silence() {
    return ttl / 6;
  }

  /** Returns how long the answer to a try or a hand-over may take. */
  long answer() {
    return Math.min(ttl, 10 * SECOND);
  }

  /** Returns the time limit for a connection of a holder, in whole seconds. */
  int connect() {
    return (int) Math.min(Math.max((ttl / 6 + SECOND - 1) / SECOND, 2), 10);
  }
}

package pg_lease;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.function.LongSupplier;

/**
 * A monotonic clock that keeps counting while the machine is suspended.
 *
 * <p>Java's monotonic clock stops during a suspension, and its wall clock can be set. When the two
 * drift apart, this class reads Linux's uptime, which is correct in both cases but slow to read.
 *
 * <p>Any thread may read the clock. Its lock protects only that comparison.
 */
final class Clock {
  private static final Clock SYSTEM =
      new Clock(System::nanoTime, System::currentTimeMillis, Clock::uptime);

  private final LongSupplier awake; // This clock counts nanoseconds, but not in a suspension.
  private final LongSupplier calendar; // This clock counts milliseconds, and may be set.
  private final LongSupplier uptime; // This clock counts nanoseconds.
  private volatile long suspended;
  private volatile long difference; // This is calendar minus awake, as of the last comparison.

  Clock(LongSupplier awake, LongSupplier calendar, LongSupplier uptime) {
    this.awake = awake;
    this.calendar = calendar;
    this.uptime = uptime;
    for (int i = 0; i < 100 && !compare(); i++) {
      Thread.onSpinWait();
    }
  }

  /** Returns the nanoseconds since some moment in the past. */
  static long now() {
    return SYSTEM.read();
  }

  long read() {
    long time = awake.getAsLong();
    long drift = calendar.getAsLong() * Timeouts.MILLISECOND - time - difference;
    if (Math.abs(drift) > Timeouts.CLOCK_TOLERANCE) {
      compare();
    }
    return time + suspended;
  }

  /** Returns whether the result is exact, because this thread was not paused meanwhile. */
  private synchronized boolean compare() {
    long before = awake.getAsLong();
    long total = uptime.getAsLong();
    long time = awake.getAsLong();
    suspended = Math.max(suspended, total - time);
    boolean isExact = time - before < Timeouts.CLOCK_COMPARISON_TIMEOUT;
    if (isExact) {
      difference = calendar.getAsLong() * Timeouts.MILLISECOND - time;
    }
    return isExact;
  }

  private static long uptime() {
    try {
      String seconds = Files.readString(Path.of("/proc/uptime")).split(" ")[0];
      return (long) (Double.parseDouble(seconds) * Timeouts.SECOND);
    } catch (IOException _) { // Other systems have no such file.
      return 0;
    }
  }
}

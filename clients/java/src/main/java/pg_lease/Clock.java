package pg_lease;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.function.LongSupplier;

/**
 * A clock that cannot be set, and that also runs while the machine is suspended.
 *
 * <p>Java has only clocks with one of these properties. If they move apart, the machine was
 * suspended, or its time was set. Linux then tells the time since its start, but reading that is
 * slow.
 */
final class Clock {
  private static final long TOLERANCE = 10 * Timeouts.MILLISECOND;
  private static final Clock SYSTEM =
      new Clock(System::nanoTime, System::currentTimeMillis, Clock::uptime);

  private final LongSupplier awake; // in nanoseconds; stands still while the machine is suspended
  private final LongSupplier calendar; // in milliseconds; may be set
  private final LongSupplier uptime; // in nanoseconds; slow
  private volatile long suspended;
  private volatile long difference; // between the first two clocks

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
    if (Math.abs(calendar.getAsLong() * Timeouts.MILLISECOND - time - difference) > TOLERANCE) {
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
    boolean isExact = time - before < Timeouts.MILLISECOND;
    if (isExact) {
      difference = calendar.getAsLong() * Timeouts.MILLISECOND - time;
    }
    return isExact;
  }

  private static long uptime() {
    try {
      String seconds = Files.readString(Path.of("/proc/uptime")).split(" ")[0];
      return (long) (Double.parseDouble(seconds) * Timeouts.SECOND);
    } catch (IOException error) { // not Linux
      return 0;
    }
  }
}

package pg_lease;

import java.lang.System.Logger.Level;

/** Writes messages on a background thread, because a logger may block. Any thread may call it. */
final class Log {
  // An outage hits all leases and calls at once.
  static final Topic LOSSES = new Topic();
  static final Topic FAILED_CALLS = new Topic();
  // One transaction can fence many leases.
  static final Topic OLD_FENCES = new Topic();

  private static final Background.Serial WRITER = new Background.Serial(Integer.MAX_VALUE);

  private Log() {
  }

  static void warn(String message, Throwable error) {
    WRITER.run(() -> warnInThisThread(message, error));
  }

  static void warnInThisThread(String message, Throwable error) {
    write(Level.WARNING, message, error);
  }

  static void error(String message, Throwable error) {
    WRITER.run(() -> write(Level.ERROR, message, error));
  }

  private static void write(Level level, String message, Throwable error) {
    System.getLogger("pg_lease").log(level, message, error);
  }

  /** Ends the quiet periods when the server responds, so that the next outage is logged again. */
  static void endOutage() {
    LOSSES.end();
    FAILED_CALLS.end();
  }

  /** Waits for the messages that are queued now, up to a deadline. */
  static void finish(long until) {
    WRITER.finish(until);
  }

  /**
   * Messages that can come by the thousand. After the first, they are only counted for a minute.
   * The lock of this object protects its fields.
   */
  static final class Topic {
    private volatile Alarm quiet;
    private int skipped;
    private String last;

    synchronized void warn(String message, Throwable error) {
      if (quiet == null) {
        quiet = Alarm.at(Clock.now() + Timeouts.LOG_INTERVAL, this::end);
        Log.warn(message, error);
      } else {
        skipped++;
        last = message;
      }
    }

    /** Ends the quiet period, and logs how many messages were skipped. */
    void end() {
      if (quiet == null) {
        return;
      }
      synchronized (this) {
        if (skipped > 0) {
          Log.warn(skipped == 1 ? last : last + " (and " + (skipped - 1) + " more like it)", null);
        }
        Alarm.cancel(quiet);
        quiet = null;
        skipped = 0;
      }
    }
  }
}

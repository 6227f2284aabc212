package pg_lease;

/** Writes messages in the background, because a logger may block. */
final class Log {
  // An outage hits all leases and calls at once.
  static final Topic LOSSES = new Topic();
  static final Topic FAILED_CALLS = new Topic();

  private static final Background.Serial WRITER = new Background.Serial(Integer.MAX_VALUE);

  private Log() {
  }

  static void warn(String message, Throwable error) {
    WRITER.run(() -> System.getLogger("pg_lease").log(System.Logger.Level.WARNING, message, error));
  }

  /** Notes that the server answers. The next outage gets its own messages. */
  static void endOutage() {
    LOSSES.end();
    FAILED_CALLS.end();
  }

  /** Waits for the messages so far, at most until that time. */
  static void finish(long until) {
    WRITER.finish(until);
  }

  /** Messages that can come in thousands. After the first one, a minute's worth is only counted. */
  static final class Topic {
    private volatile Alarm quiet;
    private int skipped;
    private String last;

    synchronized void warn(String message, Throwable error) {
      if (quiet == null) {
        quiet = Alarm.at(Clock.now() + Timeouts.LOG_QUIET_PERIOD, this::end);
        Log.warn(message, error);
      } else {
        skipped++;
        last = message;
      }
    }

    /** Writes how many messages were left out. */
    void end() {
      if (quiet == null) {
        return;
      }
      synchronized (this) {
        if (skipped > 0) {
          Log.warn(skipped == 1 ? last : last + " (the last of " + skipped + " such lines)", null);
        }
        Alarm.cancel(quiet);
        quiet = null;
        skipped = 0;
      }
    }
  }
}

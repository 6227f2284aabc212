package pg_lease;

/** Writes messages in the background, because a logger may block. */
final class Log {
  private static final Background.Serial WRITER = new Background.Serial();

  private Log() {
  }

  static void warn(String message, Throwable error) {
    WRITER.run(() -> System.getLogger("pg_lease").log(System.Logger.Level.WARNING, message, error));
  }
}

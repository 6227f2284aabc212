package pg_lease;

import java.sql.SQLException;
import java.time.Instant;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A recovery period, in which the server grants no leases, and the messages about it. Any thread
 * may call it.
 *
 * @param end the time of the {@link Clock} by which the period is over
 */
record Recovery(long end) {
  // The log has a refusal for the current period of these sources. A Leases object cannot remember
  // that, because it may exist for only one request.
  private static final Set<Object> REPORTED_SOURCES = ConcurrentHashMap.newKeySet();

  /** Returns the period that has this many seconds left, or null for null. */
  static Recovery of(Double seconds) {
    return seconds == null ? null : new Recovery(Clock.now() + (long) (seconds * Timeouts.SECOND));
  }

  void warnOfDelay(Tenure tenure) {
    Log.warn(tenure.title() + (tenure.isSingle() ? " is" : " are") + " delayed: " + reason(), null);
  }

  /** Logs only the first refusal of the period, because a busy process has thousands. */
  void warnOfRefusal(Tenure tenure, Source source) {
    Object identity = source.identity;
    if (REPORTED_SOURCES.add(identity)) {
      Alarm.at(end + Timeouts.RECOVERY_LOG_SLACK, () -> REPORTED_SOURCES.remove(identity));
      Log.warn(refusal(tenure), null);
    }
  }

  /** Returns the error for a job, with the SQLSTATE of a server that is starting up. */
  SQLException failure(Tenure tenure) {
    return new SQLException(refusal(tenure), "57P03");
  }

  NotAcquired notAcquired(Tenure tenure) {
    return new NotAcquired(refusal(tenure), Instant.now().plusNanos(end - Clock.now()));
  }

  private String refusal(Tenure tenure) {
    return tenure.title() + (tenure.isSingle() ? " was" : " were") + " not acquired: " + reason();
  }

  private String reason() {
    long seconds = Math.max(Math.ceilDiv(end - Clock.now(), Timeouts.SECOND), 1);
    return "the server grants no leases for another " + seconds
        + " s, because it is recovering from a failover or crash";
  }
}

package pg_lease;

import java.time.Duration;

/**
 * An event in the life of one lease, for {@link LeaseSettings#onEvent}. Each grant is followed by
 * exactly one release or loss. A hand-over counts as a release, and so does a release that the
 * server never confirmed.
 *
 * @param kind {@code grant}, {@code renewal}, {@code release} or {@code loss}
 * @param name the name of the lease
 * @param token the fencing token
 * @param latency for a grant, the time since your call, including any wait. For a renewal or a
 *     release, the duration of the statement. For a loss, the time since the last successful
 *     renewal, or since the grant.
 */
public record LeaseEvent(String kind, String name, long token, Duration latency) {
}

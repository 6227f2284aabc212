package pg_lease;

import java.time.Duration;

/**
 * What has happened to one lease, for {@link LeaseSettings#onEvent}. Each grant has exactly one
 * last event: a release or a loss. A hand-over counts as a release, and so does a release that the
 * library gives up.
 *
 * @param kind {@code grant}, {@code renewal}, {@code release} or {@code loss}
 * @param name of the lease
 * @param token of the tenure
 * @param latency of a grant: since the call, with its wait. Of a renewal or release: of the
 *     statement. Of a loss: since the last renewal that succeeded, or since the grant.
 */
public record LeaseEvent(String kind, String name, long token, Duration latency) {
}

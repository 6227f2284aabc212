package net.javacrumbs.shedlock.core;

import java.time.Duration;
import java.util.Optional;

/** The signature of ShedLock's interface, for a build without downloads. */
public interface SimpleLock {
  /** Releases the lock. */
  void unlock();

  /** Renews the lock. */
  Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor);
}

package net.javacrumbs.shedlock.core;

import java.util.Optional;

/** The signature of ShedLock's interface, for a build without downloads. */
public interface LockProvider {
  /** Tries the lock. */
  Optional<SimpleLock> lock(LockConfiguration task);
}

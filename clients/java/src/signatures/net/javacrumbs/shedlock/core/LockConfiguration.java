package net.javacrumbs.shedlock.core;

import java.time.Duration;

/** The signature of ShedLock's class, for a build without downloads. */
public abstract class LockConfiguration {
  /** Returns the name of the task. */
  public abstract String getName();

  /** Returns the ttl. */
  public abstract Duration getLockAtMostFor();

  /** Returns the time to keep the lock. */
  public abstract Duration getLockAtLeastFor();
}

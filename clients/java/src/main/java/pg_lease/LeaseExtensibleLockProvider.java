package pg_lease;

import java.util.Optional;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * A {@link LeaseLockProvider} for code that asks for an {@link ExtensibleLockProvider}. The locks
 * of both can be extended. This is a separate class, because ShedLock 4.9 lacks that interface.
 */
public final class LeaseExtensibleLockProvider implements ExtensibleLockProvider {
  private final LeaseLockProvider provider;

  /** Wraps a provider. */
  public LeaseExtensibleLockProvider(LeaseLockProvider provider) {
    this.provider = provider;
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration task) {
    return provider.lock(task);
  }
}

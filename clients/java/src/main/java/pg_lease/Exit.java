package pg_lease;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Delays the exit of the process until background tasks have finished, up to a timeout. Any thread
 * may add a task. The lock of this object protects the shutdown hook.
 */
final class Exit {
  private final Set<CompletableFuture<?>> pending = ConcurrentHashMap.newKeySet();
  private final long timeout;
  private Thread hook; // The hook is registered only while tasks are pending.

  Exit(long timeout) {
    this.timeout = timeout;
  }

  void add(CompletableFuture<?> task) {
    if (track(task, true)) {
      task.whenComplete((_, _) -> track(task, false));
    }
  }

  void awaitAll() {
    long until = Clock.now() + timeout;
    pending.forEach(task -> Background.endsBy(task, until));
  }

  private synchronized boolean track(CompletableFuture<?> task, boolean isPending) {
    boolean isChanged = isPending ? pending.add(task) : pending.remove(task);
    try {
      if (pending.isEmpty()) {
        Runtime.getRuntime().removeShutdownHook(hook);
      } else if (isPending && isChanged && pending.size() == 1) {
        hook = Background.thread(this::awaitAll);
        Runtime.getRuntime().addShutdownHook(hook);
      }
    } catch (IllegalStateException _) {
      // The process is already exiting.
    }
    return isChanged;
  }

  /** Returns whether the JVM is shutting down, which it shows only by refusing to change hooks. */
  static boolean hasBegun() {
    try {
      Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
      return false;
    } catch (IllegalStateException inProgress) {
      return true;
    }
  }
}

package pg_lease;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Runs calls that may block in other threads. These threads end when they are idle. */
final class Background {
  private static final int IDLE_SECONDS = 15;
  private static final Executor THREADS = new ThreadPoolExecutor(0, Integer.MAX_VALUE,
      IDLE_SECONDS, TimeUnit.SECONDS, new SynchronousQueue<>(), Background::thread);

  private Background() {
  }

  static Thread thread(Runnable work) {
    Thread thread = new Thread(work, "pg_lease");
    thread.setDaemon(true);
    return thread;
  }

  /** Runs a task in a separate thread. If the system has no thread left, it starts later. */
  static void run(Runnable task) {
    try {
      THREADS.execute(task);
    } catch (OutOfMemoryError error) {
      Alarm.at(Clock.now() + 100 * Times.MILLISECOND, () -> run(task));
    }
  }

  static <T> CompletableFuture<T> start(Callable<T> call) {
    CompletableFuture<T> result = new CompletableFuture<>();
    run(() -> {
      try {
        result.complete(call.call());
      } catch (Throwable error) {
        result.completeExceptionally(error);
      }
    });
    return result;
  }

  /** Returns whether a call has ended by that time. An interrupt stays pending. */
  static boolean endsBy(CompletableFuture<?> call, long time) {
    return call.isDone() || call.handle((value, error) -> true)
        .completeOnTimeout(false, time - Clock.now(), TimeUnit.NANOSECONDS).join();
  }

  /** Runs tasks one after the other, so that their number does not add threads. */
  static final class Serial {
    private CompletableFuture<?> last = CompletableFuture.completedFuture(null);

    synchronized void run(Runnable task) {
      last = last.whenCompleteAsync((none, error) -> task.run(), Background::run);
    }
  }
}

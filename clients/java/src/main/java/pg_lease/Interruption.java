package pg_lease;

import java.nio.channels.ClosedByInterruptException;
import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/**
 * Interrupts the thread that works, if the lease is lost. The clock's own thread does that, because
 * a new thread can start seconds later on a busy machine.
 *
 * <p>Invariant: the thread is not interrupted after {@link #end}, because it then does other work.
 */
final class Interruption {
  private final Thread worker = Thread.currentThread();
  private boolean isSent;
  private boolean isEnded;

  Interruption(Lease lease) {
    lease.tenure.setLossSignal(this::send);
  }

  private synchronized void send() {
    if (!isEnded && !worker.isInterrupted()) {
      isSent = true;
      worker.interrupt();
    }
  }

  synchronized void end() {
    isEnded = true;
    if (isSent && worker == Thread.currentThread()) {
      Thread.interrupted(); // clears what the work has not noticed
    }
  }

  /** Returns whether the work has failed because of this interruption. */
  synchronized boolean explains(Throwable error) {
    return isSent && (error instanceof InterruptedException
        || error instanceof ClosedByInterruptException
        || error.getCause() != null && explains(error.getCause()));
  }

  static void check() throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
  }

  /** Repeats a step until no interrupt ends it. An interrupt stays pending. */
  static <T, E extends Exception> T defer(Step<T, E> step) throws E {
    boolean isInterrupted = false;
    try {
      while (true) {
        try {
          return step.run();
        } catch (InterruptedException error) {
          isInterrupted = true;
        }
      }
    } finally {
      if (isInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Returns whether an interrupt would close a socket that this thread uses: it is virtual. */
  static boolean closesSockets() {
    return Thread.currentThread().getClass().getName().equals("java.lang.VirtualThread");
  }

  /** Makes a call of the driver so that no interrupt ends it. An interrupt stays pending. */
  static <T> T shield(DriverCall<T> call) throws SQLException {
    return closesSockets() ? join(Background.start(call::run)) : call.run();
  }

  /** Makes a call like the method above, and runs an action soon after an interrupt. */
  static <T> T shield(DriverCall<T> call, Runnable onInterrupt) throws SQLException {
    if (!closesSockets()) {
      Watch watch = new Watch(onInterrupt);
      watch.scheduleCheck();
      try {
        return call.run();
      } finally {
        watch.end();
      }
    }
    CompletableFuture<T> result = Background.start(call::run);
    try {
      Background.await(result, Timeouts.NEVER);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      onInterrupt.run();
    }
    return join(result);
  }

  private static <T> T join(CompletableFuture<T> result) throws SQLException {
    try {
      return result.join();
    } catch (CompletionException failure) {
      if (failure.getCause() instanceof SQLException error) {
        throw error;
      }
      throw failure;
    }
  }

  /** Polls the interrupt flag of a thread, which cannot notice it while it reads from a socket. */
  private static final class Watch {
    private final Thread watched = Thread.currentThread();
    private final Runnable onInterrupt;
    private Alarm next; // null after the end

    Watch(Runnable onInterrupt) {
      this.onInterrupt = onInterrupt;
    }

    synchronized void scheduleCheck() {
      next = Alarm.at(Clock.now() + Timeouts.INTERRUPT_CHECK_INTERVAL, this::checkFlag);
    }

    private synchronized void checkFlag() {
      if (next != null && watched.isInterrupted()) {
        onInterrupt.run();
      } else if (next != null) {
        scheduleCheck();
      }
    }

    synchronized void end() {
      Alarm.cancel(next);
      next = null;
    }
  }

  /** A call that may read from a socket. */
  interface DriverCall<T> {
    T run() throws SQLException;
  }

  /** A call that an interrupt can end. */
  interface Step<T, E extends Exception> {
    T run() throws E, InterruptedException;
  }
}

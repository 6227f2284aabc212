package pg_lease;

import java.nio.channels.ClosedByInterruptException;

/**
 * Interrupts the thread that works, if the lease is lost.
 *
 * <p>Invariant: the thread is not interrupted after {@link #end}, because it then does other work.
 */
final class Interruption {
  private final Thread worker = Thread.currentThread();
  private boolean isSent;
  private boolean isOver;

  Interruption(Lease lease) {
    lease.onLost(this::send);
  }

  private synchronized void send() {
    if (!isOver && !worker.isInterrupted()) {
      isSent = true;
      worker.interrupt();
    }
  }

  synchronized void end() {
    isOver = true;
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

  /** A call that an interrupt can end. */
  interface Step<T, E extends Exception> {
    T run() throws E, InterruptedException;
  }
}

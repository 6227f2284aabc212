package pg_lease;

import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import pg_lease.Session.Unanswered;

/**
 * Releases leases. A release that meets a fence pauses without a connection. It goes on in the
 * background, because the fence may belong to the caller's own transaction. So does a release
 * that gets no turn among other calls.
 */
final class Releases {
  static final long TIME = 5 * Times.SECOND; // without an answer of the server
  static final long TIME_AFTER_LOSS = Times.SECOND;
  private static final long CALLER_TIME = 200 * Times.MILLISECOND; // at a fence
  private static final long FIRST_PAUSE = 30 * Times.MILLISECOND;
  private static final long LONGEST_PAUSE = 500 * Times.MILLISECOND;

  private final Calls calls;
  private final Background.Serial background = new Background.Serial();
  private final Set<Release> pending = ConcurrentHashMap.newKeySet();
  private Thread atExit; // while releases are pending

  Releases(Calls calls) {
    this.calls = calls;
  }

  /**
   * Releases whatever that owner holds. An interrupt stays pending.
   *
   * @param hasWorked keep applies, and a lease that has already ended is a loss
   */
  void release(Holding holding, boolean hasWorked) {
    long began = Clock.now();
    Release release = new Release(holding, hasWorked);
    if (release.isBlocked()) {
      track(release, true);
      release.repeatLater();
      Background.endsBy(release.done, began + CALLER_TIME);
    }
  }

  /** Waits for the releases in the background, for a limited time. */
  void await() {
    long until = Clock.now() + TIME;
    pending.forEach(release -> Background.endsBy(release.done, until));
  }

  /** Lets the process wait for pending releases, because it may exit right after its commit. */
  private synchronized void track(Release release, boolean isPending) {
    try {
      if (isPending && pending.add(release) && pending.size() == 1) {
        atExit = Background.thread(this::await);
        Runtime.getRuntime().addShutdownHook(atExit);
      } else if (!isPending && pending.remove(release) && pending.isEmpty()) {
        Runtime.getRuntime().removeShutdownHook(atExit);
      }
    } catch (IllegalStateException expected) {
      // The process already exits.
    }
  }

  private final class Release {
    private final CompletableFuture<Void> done = new CompletableFuture<>();
    private final Outage outage = new Outage(500);
    private final Holding holding;
    private final boolean hasWorked;
    private final long expiry;
    private boolean isUnsure; // an earlier statement may have succeeded
    private long pause = FIRST_PAUSE;

    Release(Holding holding, boolean hasWorked) {
      this.holding = holding;
      this.hasWorked = hasWorked;
      expiry = Math.min(holding.expiry, Clock.now() + holding.times.ttl);
    }

    void repeatLater() {
      Alarm.at(Clock.now() + pause, () -> background.run(() -> {
        if (isBlocked()) {
          pause = Math.min(2 * pause, LONGEST_PAUSE);
          repeatLater();
        } else {
          track(this, false);
          done.complete(null);
        }
      }));
    }

    /** Asks until the server answers or the time is over. Returns true if it has to ask again. */
    boolean isBlocked() {
      long until = Math.min(Clock.now() + (holding.isLost() ? TIME_AFTER_LOSS : TIME), expiry);
      return Interruption.defer(() -> isBlockedUntil(until));
    }

    private boolean isBlockedUntil(long until) throws InterruptedException {
      for (long again = Clock.now(); again < until;) {
        TimeUnit.NANOSECONDS.sleep(again - Clock.now());
        try {
          send(until);
          break;
        } catch (SQLException error) {
          if (Errors.has(error, Errors.LOCKED) || error instanceof Calls.Crowded) {
            return true;
          }
          isUnsure = isUnsure || error instanceof Unanswered;
          long next = outage.next("release " + holding.title(), error, until);
          again = Errors.isFinal(error) ? until : next;
        }
      }
      return false;
    }

    private void send(long until) throws SQLException, InterruptedException {
      Object wasHeld = calls.use(until, holding.times, true, session -> session.ask(
          Math.max(until, Clock.now() + TIME_AFTER_LOSS), // also if its turn came late
          holding.isSingle() ? Statements.RELEASE : Statements.RELEASE_SEVERAL,
          holding.subject(), holding.owner, Statements.interval(hasWorked ? holding.keep : null)));
      if (!(Boolean) wasHeld && hasWorked && !isUnsure) {
        holding.lose("it had ended before the work");
      }
    }
  }
}

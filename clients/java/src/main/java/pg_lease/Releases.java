package pg_lease;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import pg_lease.Errors.NoFreeConnection;
import pg_lease.Errors.InDoubt;
import pg_lease.Session.Response;

/**
 * Releases leases. A release that meets a fence pauses without a connection. It goes on in the
 * background, because the fence may belong to the caller's own transaction. So does a release
 * without an answer, until the lease has expired.
 *
 * <p>Releases that have met a fence are repeated in batches, so that they keep up with any number
 * of transactions. One thread at a time does all other background work.
 */
final class Releases {
  static final Exit PENDING = new Exit(Timeouts.CLOSE_TIMEOUT); // a process may exit right after its commit

  private final Batches batches;
  private final Background.Serial background = new Background.Serial(Integer.MAX_VALUE);
  private volatile boolean isClosed;

  Releases(Batches batches) {
    this.batches = batches;
  }

  /**
   * Releases whatever that owner holds. An interrupt stays pending.
   *
   * @param wasUsed keep applies, and a lease that has already ended is a loss
   * @param then runs when the release has succeeded or is given up
   */
  void release(Tenure tenure, boolean wasUsed, Runnable then) {
    Release release = new Release(tenure, wasUsed, tenure.expiry, then);
    long began = release.began;
    long until = Math.min(began + (tenure.isLost() ? Timeouts.LOST_RELEASE_TIMEOUT : Timeouts.RELEASE_TIMEOUT), release.expiry);
    while (!release.attempt(until) && !release.isFenced && release.again < until) {
      Interruption.defer(release::pause);
    }
    release.repeatLater();
    if (release.isFenced && !release.isInOwnFence) {
      Background.endsBy(release.done, began + Timeouts.FENCE_TIMEOUT);
    }
  }

  /** Releases in the background whatever that owner has got by now. */
  void releaseLater(Tenure tenure) {
    Release release = new Release(tenure, false, Timeouts.NEVER, () -> { });
    PENDING.waitFor(release.done);
    release.repeatLater();
  }

  /** From now on, a release that finds no server is not repeated in the background. */
  void close() {
    isClosed = true;
  }

  private final class Release {
    private final CompletableFuture<Void> done = new CompletableFuture<>();
    private final long began = Clock.now();
    private final Backoff backoff = new Backoff(Timeouts.BACKOFF);
    private final Tenure tenure;
    private final boolean wasUsed;
    private final long expiry;
    private final Runnable then;
    private final Tenure.Fenced fenced;
    private volatile boolean isInOwnFence; // the transaction of its work seems to be open
    private List<String> left; // to release; only a release in its own fence can be partial
    private boolean hasMissed; // a lease that had already ended
    private boolean isUnsure; // an earlier statement may have succeeded
    private boolean isFenced; // at the last attempt
    private long again = began;
    private long fencePause;

    Release(Tenure tenure, boolean wasUsed, long expiry, Runnable then) {
      this.tenure = tenure;
      this.wasUsed = wasUsed;
      this.expiry = Math.min(expiry, began + tenure.timeouts.ttl);
      this.then = then;
      fenced = tenure.fenced;
      isInOwnFence = fenced != null && Internals.showsTransaction(fenced.connection());
      fencePause = isInOwnFence ? Timeouts.OWN_FENCE_BACKOFF : Timeouts.FENCE_BACKOFF;
      left = tenure.names;
    }

    private Void pause() throws InterruptedException {
      TimeUnit.NANOSECONDS.sleep(again - Clock.now());
      return null;
    }

    void repeatLater() {
      if (done.isDone()) {
        return;
      }
      boolean fitsBatch = isFenced && again < expiry && (tenure.isSingle() || isInOwnFence);
      Alarm.at(again, fitsBatch && batches.isSupported()
          ? this::repeatInBatch : () -> background.run(this::repeatAndWait));
    }

    private void repeatAndWait() {
      if (!attempt(Math.min(Clock.now() + Timeouts.RELEASE_TIMEOUT, expiry)) && isClosed && !isFenced) {
        end();
      }
      repeatLater();
    }

    private void repeatInBatch() {
      long until = Math.min(Clock.now() + Timeouts.RELEASE_TIMEOUT, expiry);
      List<Batches.Call> calls = left.stream().map(name -> call(name, until)).toList();
      batches.submit(calls).thenRun(() -> noteBatch(calls));
    }

    /** Runs in the thread that sends the batches, so it must not wait. */
    private void noteBatch(List<Batches.Call> calls) {
      List<String> unreleased = new ArrayList<>();
      for (Batches.Call call : calls) {
        try {
          Response response = call.read();
          hasMissed = hasMissed || response != null && !(Boolean) response.value();
          if (response == null) {
            unreleased.add(call.name);
          }
        } catch (InDoubt error) {
          isUnsure = true;
          unreleased.add(call.name);
        }
      }
      left = unreleased;
      // After a batch that has failed, the release finds out the reason alone.
      isFenced = calls.stream().anyMatch(call -> call.isLocked);
      tenure.isBehindOwnFence = isFenced && isInOwnFence
          && Internals.showsTransaction(fenced.connection());
      if (left.isEmpty()) {
        background.run(() -> {
          note(true, calls.get(0).sent);
          end();
        });
      } else {
        pauseAtFence();
        repeatLater();
      }
    }

    private void pauseAtFence() {
      again = Clock.now() + fencePause;
      fencePause = Math.min(2 * fencePause, Timeouts.MAX_FENCE_BACKOFF);
    }

    /** Asks once. Returns false if the release has to be repeated. */
    boolean attempt(long until) {
      isFenced = false;
      try {
        if (Clock.now() < expiry) {
          Response response = Interruption.defer(() -> send(until));
          note((Boolean) response.value(), response.sent());
        }
      } catch (SQLException error) {
        isUnsure = isUnsure || error instanceof InDoubt;
        isFenced = Errors.has(error, Errors.LOCKED);
        tenure.isBehindOwnFence = isFenced && isInOwnFence;
        if (isFenced || error instanceof NoFreeConnection) {
          PENDING.waitFor(done);
        }
        if (isFenced) {
          pauseAtFence();
          return false;
        }
        again = backoff.next("release " + tenure.title(), error, expiry);
        if (!Errors.isPermanent(error)) {
          return false;
        }
      }
      end();
      return true;
    }

    private Response send(long until) throws SQLException, InterruptedException {
      return batches.execute(call(left.get(0), until),
          session -> sendAlone(session, responseDeadline(until, Clock.now()), keep()));
    }

    private Batches.Call call(String name, long until) {
      return new Batches.Call(Batches.Kind.RELEASE, tenure, name, keep(), until,
          sent -> responseDeadline(until, sent));
    }

    private long responseDeadline(long until, long sent) {
      return Math.max(until, sent + Timeouts.LOST_RELEASE_TIMEOUT);
    }

    private String keep() {
      return Statements.interval(wasUsed ? tenure.keep : null);
    }

    private Response sendAlone(Session session, long until, String keep) throws SQLException {
      try {
        return sendStatement(session, until, keep);
      } catch (SQLException error) {
        // The driver may show a later transaction, of another user of the pool.
        if (isInOwnFence && Errors.has(error, Errors.LOCKED)) {
          isInOwnFence = session.hasRow(until, Statements.IS_OPEN, fenced.transactionId());
        }
        throw error;
      }
    }

    private Response sendStatement(Session session, long until, String keep) throws SQLException {
      if (isInOwnFence && session.has(until, Statements.Feature.BATCHES)) {
        try {
          return sendQuietly(session, until, keep);
        } catch (SQLException error) {
          if (!Errors.has(error, "42")) { // a session behind a pooler may have an old library
            throw error;
          }
        }
      }
      return tenure.isSingle()
          ? session.execute(until, Statements.RELEASE, tenure.subject(), tenure.owner, keep)
          : session.execute(until, Statements.RELEASE_SEVERAL, Statements.array(left), tenure.owner,
              keep);
    }

    /** Fails at a fence as the usual statement does, but leaves no ERROR in the server's log. */
    private Response sendQuietly(Session session, long until, String keep) throws SQLException {
      Response response = session.execute(until, Statements.RELEASE_EACH, Statements.array(left),
          Statements.array(left, name -> tenure.owner), Statements.array(left, name -> keep));
      List<Object> results = Arrays.asList((Object[]) response.value());
      hasMissed = hasMissed || results.contains(0L);
      left = IntStream.range(0, results.size()).filter(i -> results.get(i) == null)
          .mapToObj(left::get).toList();
      if (!left.isEmpty()) {
        throw new SQLException("a fence is open", Errors.LOCKED);
      }
      return new Response(true, response.sent(), response.statements());
    }

    private void note(boolean wasHeld, long sent) {
      if (wasHeld && !hasMissed || isUnsure) {
        tenure.handleRelease(sent);
      } else if (wasUsed) {
        tenure.lose(explainRefusal());
      }
    }

    private String explainRefusal() {
      String usual = "it had ended before the work";
      return tenure.isLost() ? usual : Roles.explainRelease(tenure).orElse(usual);
    }

    private void end() {
      tenure.handleRelease(began); // also if the server has never confirmed it
      then.run();
      done.complete(null);
    }
  }
}

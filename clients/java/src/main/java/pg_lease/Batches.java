package pg_lease;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongUnaryOperator;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.InDoubt;
import pg_lease.Session.Response;

/**
 * Sends the tries and releases of concurrent callers as one statement, with one commit.
 *
 * <p>Invariant: a call gets the answer that it would have got alone, or it is then sent alone. A
 * thread of the library sends each batch, so no caller's interrupt or time limit reaches another.
 */
final class Batches {
  private static final int MAX_SIZE = 64; // a transaction's usual share of the server's lock table
  private static final int RELEASES_EVERY = 4; // batches

  private final Connections connections;
  private final Calls calls;
  private final int maxStatements; // statements that may be under way

  // Guarded by this object
  private final Set<Call> unsent = new LinkedHashSet<>();
  private int soloCalls;
  private int senders;
  private int slowSenders;
  private long batchCount;

  Batches(Connections connections, Calls calls, int maxStatements) {
    this.connections = connections;
    this.calls = calls;
    this.maxStatements = maxStatements;
  }

  /**
   * Returns the answer to a call: a token or null for a try, and a Boolean for a release.
   *
   * @param single sends the call alone
   */
  Response execute(Call call, Connections.Use<Response> single) throws SQLException, InterruptedException {
    if (!join(call)) {
      try {
        return sendAlone(call, single);
      } finally {
        synchronized (this) {
          soloCalls--;
        }
      }
    }
    Response response = call.kind == Kind.RELEASE
        ? Interruption.defer(() -> await(call)) : awaitUnlessInterrupted(call);
    return response != null ? response : sendAlone(call, single);
  }

  /** Queues calls whose caller does not wait. It has to read each call when all are answered. */
  synchronized CompletableFuture<Void> submit(List<Call> queued) {
    unsent.addAll(queued);
    startSenderIfNeeded();
    return CompletableFuture.allOf(
        queued.stream().map(call -> call.response).toArray(CompletableFuture<?>[]::new));
  }

  /** Returns whether the database is known to have the functions for batches. */
  boolean isSupported() {
    Statements statements = connections.statements.get();
    return statements != null && statements.has(Statements.Feature.BATCHES);
  }

  private Response sendAlone(Call call, Connections.Use<Response> single)
      throws SQLException, InterruptedException {
    int seconds =
        call.kind == Kind.RELEASE ? call.tenure.timeouts.renewalConnectTimeout() : connections.connectSeconds;
    return calls.use(Purpose.CALL, call.connectDeadline, seconds, single);
  }

  private synchronized boolean join(Call call) {
    // The way through another thread pays only for a call that would wait, or go that way anyway.
    boolean shouldBatch = senders > 0 || soloCalls >= maxStatements || Interruption.closesSockets();
    if (!call.tenure.isSingle() || call.kind != Kind.POLL && !(shouldBatch && isSupported())) {
      soloCalls++;
      return false;
    }
    unsent.add(call);
    startSenderIfNeeded();
    return true;
  }

  private void startSenderIfNeeded() {
    if (!unsent.isEmpty() && senders == slowSenders && senders < maxStatements) {
      senders++;
      Background.run(this::sendBatches);
    }
  }

  private synchronized boolean withdraw(Call call) {
    return unsent.remove(call);
  }

  private Response awaitUnlessInterrupted(Call call) throws SQLException, InterruptedException {
    try {
      return await(call);
    } catch (InterruptedException error) {
      if (withdraw(call)) {
        throw error;
      }
      if (!Background.endsBy(call.response, Clock.now() + Timeouts.CANCEL_TIMEOUT)) {
        call.isAbandoned = true;
        throw error;
      }
      Thread.currentThread().interrupt(); // the caller has to see a grant to release it
      return call.read();
    }
  }

  /** Waits within the caller's own time limits. Returns null if the call has to go alone. */
  private Response await(Call call) throws SQLException, InterruptedException {
    while (!call.response.isDone()) {
      long now = Clock.now();
      long sent = call.sent;
      long until = sent == Timeouts.NEVER ? Math.min(call.connectDeadline, call.responseDeadline.applyAsLong(now))
          : call.responseDeadline.applyAsLong(sent);
      if (now < until) {
        Background.await(call.response, until);
      } else if (sent != Timeouts.NEVER) {
        call.isAbandoned = true;
        throw new InDoubt(sent);
      } else if (withdraw(call)) {
        throw connections.shortage();
      }
    }
    return call.read();
  }

  /** Sends batches until no call is left. */
  private void sendBatches() {
    boolean isSlow;
    do {
      Alarm slow = Alarm.at(Clock.now() + Timeouts.SLOW_BATCH_DELAY, this::handleSlowSender);
      List<Call> batch = new ArrayList<>();
      Response response = null;
      SQLException inDoubt = null;
      try {
        response = calls.use(Purpose.CALL, Timeouts.NEVER, connections.connectSeconds,
            session -> send(session, batch));
      } catch (InDoubt error) {
        inDoubt = Errors.forCaller(error);
      } catch (SQLException | InterruptedException | RuntimeException | Error error) {
        // One call may be the cause. Each finds out alone.
        fill(batch);
      }
      isSlow = !Alarm.cancel(slow);
      deliver(batch, response, inDoubt);
    } while (shouldContinue(isSlow));
  }

  private synchronized void handleSlowSender() {
    slowSenders++;
    startSenderIfNeeded();
  }

  private synchronized boolean shouldContinue(boolean wasSlow) {
    slowSenders -= wasSlow ? 1 : 0;
    boolean shouldContinue = !unsent.isEmpty() && senders - slowSenders <= 1;
    senders -= shouldContinue ? 0 : 1;
    return shouldContinue;
  }

  /** Moves the oldest calls into a batch that has none yet, with the releases first. */
  private synchronized void fill(List<Call> batch) {
    if (!batch.isEmpty()) {
      return;
    }
    long now = Clock.now();
    // Releases by themselves wait for no disk. Callers that repeat then fall into step, so that all
    // their tries share one commit.
    boolean isForReleases = ++batchCount % RELEASES_EVERY == 0
        && unsent.stream().anyMatch(call -> call.kind == Kind.RELEASE);
    for (Iterator<Call> all = unsent.iterator(); all.hasNext() && batch.size() < MAX_SIZE;) {
      Call call = all.next();
      if (isForReleases && call.kind != Kind.RELEASE) {
        continue;
      }
      all.remove();
      call.sent = now;
      batch.add(call.kind == Kind.RELEASE ? 0 : batch.size(), call);
    }
  }

  /** Returns null if each call has to go alone. */
  private Response send(Session session, List<Call> batch) throws SQLException {
    fill(batch);
    long until = Long.MIN_VALUE;
    int releases = 0;
    for (Call call : batch) {
      until = Math.max(until, call.responseDeadline.applyAsLong(call.sent));
      releases += call.kind == Kind.RELEASE ? 1 : 0;
    }
    if (batch.isEmpty() || releases > 0 && !session.has(until, Statements.Feature.BATCHES)) {
      return null;
    }
    List<Object> values = new ArrayList<>();
    addArrays(values, batch.subList(0, releases));
    addArrays(values, batch.subList(releases, batch.size()));
    String statement = releases == 0 ? Statements.TRY_EACH
        : releases == batch.size() ? Statements.RELEASE_EACH : Statements.RELEASE_AND_TRY_EACH;
    return session.execute(until, statement, values.toArray());
  }

  private static void addArrays(List<Object> values, List<Call> part) {
    if (!part.isEmpty()) {
      values.add(Statements.array(part, call -> call.name));
      values.add(Statements.array(part, call -> call.tenure.owner));
      values.add(Statements.array(part, call -> call.interval));
    }
  }

  /** Wakes the callers, and lets them run, because many are about to join the next batch. */
  private static void deliver(List<Call> batch, Response response, SQLException inDoubt) {
    AtomicInteger unread = new AtomicInteger(batch.size());
    for (int i = 0; i < batch.size(); i++) {
      Call call = batch.get(i);
      call.unread = unread;
      call.inDoubt = inDoubt;
      Long number = response == null ? null : (Long) ((Object[]) response.value())[i];
      call.isLocked = response != null && number == null;
      call.response.complete(number == null ? null
          : new Response(call.valueOf(number), response.sent(), response.statements()));
    }
    for (long until = Clock.now() + Timeouts.GATHER_TIMEOUT; unread.get() > 0 && Clock.now() < until;) {
      Thread.yield();
    }
  }

  /** A poll is a try that goes in a batch even if it is alone, or if the server is old. */
  enum Kind {
    TRY, POLL, RELEASE
  }

  /** A try or release of one name of a tenure. */
  static final class Call {
    final String name;
    volatile long sent = Timeouts.NEVER;
    boolean isAbandoned; // by its caller, although it was sent
    boolean isLocked; // its batch has skipped it, because it would have had to wait

    private final CompletableFuture<Response> response = new CompletableFuture<>();
    private final Kind kind;
    private final Tenure tenure;
    private final String interval;
    private final long connectDeadline;
    private final LongUnaryOperator responseDeadline;
    private AtomicInteger unread; // callers of its batch
    private SQLException inDoubt;

    /**
     * Describes a call.
     *
     * @param interval the ttl or keep, as an interval
     * @param responseDeadline gives the time limit of a statement that is sent at a time
     */
    Call(Kind kind, Tenure tenure, String name, String interval, long connectDeadline,
        LongUnaryOperator responseDeadline) {
      this.kind = kind;
      this.tenure = tenure;
      this.name = name;
      this.interval = interval;
      this.connectDeadline = Math.min(connectDeadline, Clock.now() + tenure.components.connections.connectTimeout);
      this.responseDeadline = responseDeadline;
    }

    /** Runs an action after the batch of this try, unless the server has surely granted nothing. */
    void ifGranted(Runnable action) {
      response.thenAccept(result -> {
        if (inDoubt != null || result != null && result.value() != null) {
          action.run();
        }
      });
    }

    private Object valueOf(Long number) {
      if (kind == Kind.RELEASE) {
        return number != 0;
      }
      return number == 0 ? null : number;
    }

    /** Returns the answer of the batch, or null if the call has to go alone. */
    Response read() throws InDoubt {
      unread.decrementAndGet();
      if (inDoubt != null) {
        throw new InDoubt(new SQLException(inDoubt.getMessage(), inDoubt.getSQLState(), inDoubt));
      }
      return response.join();
    }
  }
}

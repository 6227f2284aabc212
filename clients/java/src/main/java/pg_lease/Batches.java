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
import pg_lease.Errors.Unanswered;
import pg_lease.Session.Answer;

/**
 * Sends the tries and releases of concurrent callers as one statement, with one commit.
 *
 * <p>Invariant: a call gets the answer that it would have got alone, or it is then sent alone. A
 * thread of the library sends each batch, so no caller's interrupt or time limit reaches another.
 */
final class Batches {
  private static final int LARGEST = 64; // a transaction's usual share of the server's lock table
  private static final int RELEASES_EVERY = 4; // batches

  private final Connections connections;
  private final Calls calls;
  private final int turns; // statements that may be under way

  // Guarded by this object
  private final Set<Call> unsent = new LinkedHashSet<>();
  private int alone;
  private int senders;
  private int lateSenders;
  private long count;

  Batches(Connections connections, Calls calls, int turns) {
    this.connections = connections;
    this.calls = calls;
    this.turns = turns;
  }

  /**
   * Returns the answer to a call: a token or null for a try, and a Boolean for a release.
   *
   * @param single sends the call alone
   */
  Answer ask(Call call, Connections.Use<Answer> single) throws SQLException, InterruptedException {
    if (!join(call)) {
      try {
        return sendAlone(call, single);
      } finally {
        synchronized (this) {
          alone--;
        }
      }
    }
    Answer answer = call.kind == Kind.RELEASE
        ? Interruption.defer(() -> await(call)) : awaitUnlessInterrupted(call);
    return answer != null ? answer : sendAlone(call, single);
  }

  /** Queues calls whose caller does not wait. It has to read each call when all are answered. */
  synchronized CompletableFuture<Void> submit(List<Call> queued) {
    unsent.addAll(queued);
    provideSender();
    return CompletableFuture.allOf(
        queued.stream().map(call -> call.answer).toArray(CompletableFuture<?>[]::new));
  }

  /** Returns whether the database is known to have the functions for batches. */
  boolean isSupported() {
    Statements statements = connections.statements.get();
    return statements != null && statements.has(Statements.Feature.BATCHES);
  }

  private Answer sendAlone(Call call, Connections.Use<Answer> single)
      throws SQLException, InterruptedException {
    int seconds =
        call.kind == Kind.RELEASE ? call.tenure.timeouts.renewalConnectTimeout() : connections.loginSeconds;
    return calls.use(Purpose.CALL, call.connectBy, seconds, single);
  }

  private synchronized boolean join(Call call) {
    // The way through another thread pays only for a call that would wait, or go that way anyway.
    boolean pays = senders > 0 || alone >= turns || Interruption.closesSockets();
    if (!call.tenure.isSingle() || call.kind != Kind.POLL && !(pays && isSupported())) {
      alone++;
      return false;
    }
    unsent.add(call);
    provideSender();
    return true;
  }

  private void provideSender() {
    if (!unsent.isEmpty() && senders == lateSenders && senders < turns) {
      senders++;
      Background.run(this::serve);
    }
  }

  private synchronized boolean withdraw(Call call) {
    return unsent.remove(call);
  }

  private Answer awaitUnlessInterrupted(Call call) throws SQLException, InterruptedException {
    try {
      return await(call);
    } catch (InterruptedException error) {
      if (withdraw(call)) {
        throw error;
      }
      if (!Background.endsBy(call.answer, Clock.now() + Timeouts.CANCEL_TIMEOUT)) {
        call.isAbandoned = true;
        throw error;
      }
      Thread.currentThread().interrupt(); // the caller has to see a grant to release it
      return call.read();
    }
  }

  /** Waits within the caller's own time limits. Returns null if the call has to go alone. */
  private Answer await(Call call) throws SQLException, InterruptedException {
    while (!call.answer.isDone()) {
      long now = Clock.now();
      long sent = call.sent;
      long until = sent == Timeouts.NEVER ? Math.min(call.connectBy, call.answerBy.applyAsLong(now))
          : call.answerBy.applyAsLong(sent);
      if (now < until) {
        Background.await(call.answer, until);
      } else if (sent != Timeouts.NEVER) {
        call.isAbandoned = true;
        throw new Unanswered(sent);
      } else if (withdraw(call)) {
        throw connections.shortage();
      }
    }
    return call.read();
  }

  /** Sends batches until no call is left. */
  private void serve() {
    boolean isLate;
    do {
      Alarm late = Alarm.at(Clock.now() + Timeouts.SLOW_BATCH_DELAY, this::noteLateSender);
      List<Call> batch = new ArrayList<>();
      Answer answer = null;
      SQLException doubt = null;
      try {
        answer = calls.use(Purpose.CALL, Timeouts.NEVER, connections.loginSeconds,
            session -> send(session, batch));
      } catch (Unanswered error) {
        doubt = Errors.forCaller(error);
      } catch (SQLException | InterruptedException | RuntimeException | Error error) {
        // One call may be the cause. Each finds out alone.
        fill(batch);
      }
      isLate = !Alarm.cancel(late);
      deliver(batch, answer, doubt);
    } while (goesOn(isLate));
  }

  private synchronized void noteLateSender() {
    lateSenders++;
    provideSender();
  }

  private synchronized boolean goesOn(boolean wasLate) {
    lateSenders -= wasLate ? 1 : 0;
    boolean goesOn = !unsent.isEmpty() && senders - lateSenders <= 1;
    senders -= goesOn ? 0 : 1;
    return goesOn;
  }

  /** Moves the oldest calls into a batch that has none yet, with the releases first. */
  private synchronized void fill(List<Call> batch) {
    if (!batch.isEmpty()) {
      return;
    }
    long now = Clock.now();
    // Releases by themselves wait for no disk. Callers that repeat then fall into step, so that all
    // their tries share one commit.
    boolean isForReleases = ++count % RELEASES_EVERY == 0
        && unsent.stream().anyMatch(call -> call.kind == Kind.RELEASE);
    for (Iterator<Call> all = unsent.iterator(); all.hasNext() && batch.size() < LARGEST;) {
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
  private Answer send(Session session, List<Call> batch) throws SQLException {
    fill(batch);
    long until = Long.MIN_VALUE;
    int releases = 0;
    for (Call call : batch) {
      until = Math.max(until, call.answerBy.applyAsLong(call.sent));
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
    return session.ask(until, statement, values.toArray());
  }

  private static void addArrays(List<Object> values, List<Call> part) {
    if (!part.isEmpty()) {
      values.add(Statements.array(part, call -> call.name));
      values.add(Statements.array(part, call -> call.tenure.owner));
      values.add(Statements.array(part, call -> call.time));
    }
  }

  /** Wakes the callers, and lets them run, because many are about to join the next batch. */
  private static void deliver(List<Call> batch, Answer answer, SQLException doubt) {
    AtomicInteger asleep = new AtomicInteger(batch.size());
    for (int i = 0; i < batch.size(); i++) {
      Call call = batch.get(i);
      call.asleep = asleep;
      call.doubt = doubt;
      Long number = answer == null ? null : (Long) ((Object[]) answer.value())[i];
      call.isLocked = answer != null && number == null;
      call.answer.complete(number == null ? null
          : new Answer(call.valueOf(number), answer.sent(), answer.statements()));
    }
    for (long until = Clock.now() + Timeouts.GATHER_TIMEOUT; asleep.get() > 0 && Clock.now() < until;) {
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

    private final CompletableFuture<Answer> answer = new CompletableFuture<>();
    private final Kind kind;
    private final Tenure tenure;
    private final String time;
    private final long connectBy;
    private final LongUnaryOperator answerBy;
    private AtomicInteger asleep; // callers of its batch
    private SQLException doubt;

    /**
     * Describes a call.
     *
     * @param time the ttl or keep, as an interval
     * @param answerBy gives the time limit of a statement that is sent at a time
     */
    Call(Kind kind, Tenure tenure, String name, String time, long connectBy,
        LongUnaryOperator answerBy) {
      this.kind = kind;
      this.tenure = tenure;
      this.name = name;
      this.time = time;
      this.connectBy = Math.min(connectBy, Clock.now() + tenure.login.connections.connectTime);
      this.answerBy = answerBy;
    }

    /** Runs an action after the batch of this try, unless the server has surely granted nothing. */
    void ifGranted(Runnable action) {
      answer.thenAccept(late -> {
        if (doubt != null || late != null && late.value() != null) {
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
    Answer read() throws Unanswered {
      asleep.decrementAndGet();
      if (doubt != null) {
        throw new Unanswered(new SQLException(doubt.getMessage(), doubt.getSQLState(), doubt));
      }
      return answer.join();
    }
  }
}

package pg_lease;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.BiConsumer;
import org.postgresql.PGConnection;

/**
 * The state of one lease, or of several that are taken together. It has no thread or connection.
 *
 * <p>Invariant: {@link #isLost} is true before the lease expires, on clocks that run at the same
 * rate. The time counts from when the last renewal that succeeded was sent. A lease that is lost
 * stays lost.
 */
final class Tenure {
  private static final String PROCESS = host() + ":" + ProcessHandle.current().pid() + ":";
  private static final SecureRandom RANDOM = new SecureRandom();

  final List<String> names; // sorted: the order in which all processes lock several leases
  final String owner = PROCESS + Long.toHexString(RANDOM.nextLong());
  final Thread acquirer = Thread.currentThread();
  final CountDownLatch stopSignal = new CountDownLatch(1); // ends each sleep
  final CompletableFuture<Void> ended = new CompletableFuture<>(); // after its release
  volatile Components components; // changes only before the grant
  volatile Timeouts timeouts;
  volatile Duration keep;
  volatile Statements statements;
  volatile Fenced fenced; // the transaction of the last fence, or null
  volatile Map<String, Long> tokens = Map.of();
  volatile long expiry = Timeouts.NEVER;
  volatile long lossDeadline = Timeouts.NEVER;
  volatile long recordDeadline = Timeouts.NEVER; // for its run, after close()
  volatile String renewalError; // of the last renewal
  volatile boolean isHandedOver;
  volatile boolean isBehindOwnFence; // of its own work, at the last attempt to release it

  private final Events events;
  private volatile State state = State.ACQUIRING;

  // Guarded by this object
  private final List<Lease.Reaction> reactions = new ArrayList<>();
  private final List<CompletableFuture<?>> runningReactions = new ArrayList<>();
  private Runnable signal = () -> { };
  private Alarm lossAlarm;
  private long confirmedAt; // by the answer to the grant or to the last renewal
  private String lossReason; // the lease was lost
  private boolean isHandingOver;
  private String refusal; // of a renewal

  Tenure(List<String> names, Timeouts timeouts, Duration keep, Events events) {
    if (names.isEmpty()) {
      throw new IllegalArgumentException("a lease needs a name");
    }
    this.names = List.copyOf(names.size() == 1 ? names : new TreeSet<>(names));
    this.timeouts = timeouts;
    this.keep = keep;
    this.events = events;
  }

  boolean isSingle() {
    return names.size() == 1;
  }

  /** Returns the names for a message. */
  String title() {
    return (isSingle() ? "lease \"" : "leases \"") + String.join("\", \"", names) + '"';
  }

  /** Returns the name for the server, or the array of several names. */
  String subject() {
    return isSingle() ? names.get(0) : array();
  }

  String array() {
    return Statements.array(names);
  }

  String ttl() {
    return Statements.interval(timeouts.requestedTtl);
  }

  /** Returns whether the lease was granted, and its work has not ended. */
  boolean isInUse() {
    State current = state;
    return current == State.HELD || current == State.LOST;
  }

  /** Returns whether the application has finished with the lease. */
  boolean isStopped() {
    return state == State.RELEASING || state == State.ENDED;
  }

  /**
   * Notes the grant for a call that began at that time.
   *
   * @param granted the token of one lease, or an array of tokens in the order of the names
   */
  synchronized void grant(Object granted, Statements installation, long began) {
    Object[] numbers = granted instanceof Object[] ? (Object[]) granted : new Object[] {granted};
    Map<String, Long> all = new TreeMap<>();
    for (int i = 0; i < numbers.length; i++) {
      all.put(names.get(i), (Long) numbers[i]);
    }
    statements = installation;
    tokens = Collections.unmodifiableMap(all);
    state = State.HELD;
    confirmedAt = Clock.now();
    events.send("grant", tokens, began);
  }

  /** Notes a renewal that was sent at that time. */
  synchronized void handleRenewal(long sent) {
    countFrom(sent);
    confirmedAt = Clock.now();
    if (!hasHadLastEvent()) { // renewals go on after a loss
      events.send("renewal", tokens, sent);
    }
  }

  /** Notes a release or hand-over that was sent at that time. A lost lease has had its event. */
  synchronized void handleRelease(long sent) {
    if (!hasHadLastEvent()) {
      events.send("release", tokens, sent);
    }
    if (state != State.LOST) { // LeaseTesting releases a lease that is still in use.
      state = State.ENDED;
    }
  }

  private boolean hasHadLastEvent() {
    return lossReason != null || state == State.ENDED;
  }

  /** Lets the ttl count from that time. */
  synchronized void countFrom(long sent) {
    if (!isLost() && !isStopped()) {
      lossDeadline = sent + timeouts.timeUntilLoss();
      Alarm earlier = lossAlarm;
      lossAlarm = Alarm.at(lossDeadline, this::isLost);
      Alarm.cancel(earlier);
    }
    expiry = sent + timeouts.ttl;
    renewalError = null;
  }

  /** Reads the clock, and tells the work if its time is over. */
  synchronized boolean isLost() {
    if (lossReason == null && !isStopped() && Clock.now() >= lossDeadline) {
      lose(Objects.requireNonNullElse(renewalError, "it was not renewed in time"), Log.LOSSES::warn);
    }
    return lossReason != null;
  }

  synchronized String lossReason() {
    return lossReason;
  }

  void lose(String reason) {
    lose(reason, Log::warn);
  }

  private synchronized void lose(String reason, BiConsumer<String, Throwable> log) {
    if (!hasHadLastEvent()) {
      lossReason = reason;
      Alarm.cancel(lossAlarm);
      stopSignal.countDown();
      if (!isStopped()) {
        state = State.LOST;
        signal.run();
      }
      react();
      events.send("loss", tokens, confirmedAt);
      log.accept("lost " + title() + ": " + lossReason, null);
    }
  }

  /** Sets what tells the work of a loss. The thread that notices the loss runs it at once. */
  synchronized void setLossSignal(Runnable action) {
    signal = action;
    if (isLost() && !isStopped()) {
      action.run();
    }
  }

  synchronized void onLost(Lease.Reaction reaction) {
    reactions.add(Objects.requireNonNull(reaction));
    if (isLost()) {
      react();
    }
  }

  private void react() {
    while (!isStopped() && !reactions.isEmpty()) {
      Lease.Reaction reaction = reactions.remove(0);
      runningReactions.add(Background.start(() -> {
        reaction.run();
        return null;
      }).exceptionally(error -> {
        Log.warn("a reaction to the loss of " + title() + " failed", error);
        return null;
      }));
    }
  }

  /** Notes the end of the work. Returns the reactions that have started. */
  synchronized List<CompletableFuture<?>> stop() {
    isLost(); // the time counts until now
    state = isStopped() ? state : State.RELEASING;
    Alarm.cancel(lossAlarm);
    stopSignal.countDown();
    return runningReactions;
  }

  /** Until the end of the hand-over, a refused renewal is no loss. The clock still counts. */
  synchronized void beginHandOver() {
    isHandingOver = true;
  }

  synchronized void endHandOver(boolean isDone, long sent) {
    isHandingOver = false;
    if (isDone && lossReason == null) {
      isHandedOver = true;
      handleRelease(sent);
      stop();
    } else if (refusal != null) {
      handleRefusedRenewal(refusal);
    }
  }

  /** Returns whether a refused renewal would now be reported as a loss. */
  synchronized boolean isRefusalLoss() {
    return !isHandingOver && !hasHadLastEvent();
  }

  /** Takes the reason, or null if no special one is known. */
  synchronized void handleRefusedRenewal(String reason) {
    refusal = Objects.requireNonNullElse(reason, "it has expired or was broken");
    if (!isHandingOver) {
      lose(refusal);
    }
  }

  private static String host() {
    try {
      return InetAddress.getLocalHost().getHostName();
    } catch (UnknownHostException error) {
      return "localhost";
    }
  }

  /** The states of the design page. A tenure only moves forward in this order. */
  private enum State {
    ACQUIRING, HELD, LOST, RELEASING, ENDED
  }

  /** A transaction of the application that has passed a fence. */
  record Fenced(PGConnection connection, String transactionId) {
  }
}

package pg_lease;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The idle sessions of one source and user. All Idle objects for the same source and user share
 * their sessions, so that a Leases object per request does not fill the server.
 *
 * <p>Any thread may call it. The lock of the class protects the static fields, and is not held
 * while a session is closed.
 */
final class Idle {
  // The most recently used session comes first.
  private static final Map<Object, Deque<Session>> SESSIONS = new HashMap<>();
  private static boolean isSweepScheduled;

  volatile long capacity; // The capacity is 0 after Connections.close().
  volatile long lastCloseAt = Long.MIN_VALUE; // The latest idle session is closed at this time.

  private final long created = Clock.now();
  private final Object key;

  Idle(Object key, long capacity) {
    this.key = key;
    this.capacity = capacity;
  }

  /** Returns the session that was used last, or null. */
  Session take() {
    synchronized (Idle.class) {
      Deque<Session> sessions = SESSIONS.get(key);
      Session session = sessions == null ? null : sessions.peekFirst();
      // After a pause of the process, a call can find a session that the sweep should have closed.
      return session == null || session.closeAt <= Clock.now() ? null : sessions.pollFirst();
    }
  }

  int size() {
    synchronized (Idle.class) {
      Deque<Session> sessions = SESSIONS.get(key);
      return sessions == null ? 0 : sessions.size();
    }
  }

  /** Keeps a session until its idle timeout. Returns false if it is too old, or one too many. */
  boolean offer(Session session) {
    long now = Clock.now();
    // A new Leases object may exist for only one request, so its connections close sooner.
    long idleTimeout = Math.clamp(now - created, Timeouts.MIN_IDLE_TIMEOUT, Timeouts.IDLE_TIMEOUT);
    session.closeAt = Math.min(session.lastUse + idleTimeout, session.retireAt);
    lastCloseAt = session.closeAt;
    synchronized (Idle.class) {
      Deque<Session> sessions = SESSIONS.computeIfAbsent(key, _ -> new ArrayDeque<>());
      scheduleSweep();
      return now < session.closeAt && sessions.size() < capacity && sessions.offerFirst(session);
    }
  }

  void disconnectAll() {
    Deque<Session> sessions;
    synchronized (Idle.class) {
      sessions = SESSIONS.remove(key);
    }
    if (sessions != null) {
      sessions.forEach(Session::disconnect);
    }
  }

  private static void scheduleSweep() {
    if (!isSweepScheduled && !SESSIONS.isEmpty()) {
      isSweepScheduled = true;
      Alarm.at(Clock.now() + Timeouts.IDLE_SWEEP_INTERVAL,
          () -> Background.run(() -> removeOld().forEach(Session::disconnect)));
    }
  }

  private static synchronized List<Session> removeOld() {
    long now = Clock.now();
    List<Session> old = new ArrayList<>();
    for (Deque<Session> sessions : SESSIONS.values()) {
      sessions.stream().filter(session -> session.closeAt <= now).forEach(old::add);
      sessions.removeIf(session -> session.closeAt <= now);
    }
    SESSIONS.values().removeIf(Deque::isEmpty);
    isSweepScheduled = false;
    scheduleSweep();
    return old;
  }
}

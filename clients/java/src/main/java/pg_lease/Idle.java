package pg_lease;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The idle sessions of the process, by source and user. Leases objects share them, so that an
 * object per request does not fill the server.
 *
 * <p>Any thread may call it. The lock of the class protects all fields, and is not held while a
 * session is closed.
 */
final class Idle {
  // The most recently used session comes first.
  private static final Map<Object, Deque<Session>> SESSIONS = new HashMap<>();
  private static boolean isSweepScheduled;

  private Idle() {
  }

  /** Returns the session that was used last, or null. */
  static synchronized Session take(Object key) {
    Deque<Session> sessions = SESSIONS.get(key);
    Session session = sessions == null ? null : sessions.peekFirst();
    // After a pause of the process, a call can find a session that the sweep should have closed.
    return session == null || session.closeAt <= Clock.now() ? null : sessions.pollFirst();
  }

  /** Keeps a session until that time. Returns false if the key has enough of them. */
  static synchronized boolean put(Object key, Session session, long maxIdle, long until) {
    Deque<Session> sessions = SESSIONS.computeIfAbsent(key, absent -> new ArrayDeque<>());
    scheduleSweep();
    session.closeAt = until;
    return sessions.size() < maxIdle && sessions.offerFirst(session);
  }

  /** Closes the idle sessions of a key. */
  static void close(Object key) {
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

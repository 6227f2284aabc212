package pg_lease;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The idle sessions of the process. Leases objects with the same source share them, so that a new
 * object for each request does not fill the server.
 */
final class Idle {
  // By the identity of their source. The last used comes first.
  private static final Map<Object, Deque<Session>> SESSIONS = new HashMap<>();
  private static boolean isSweepPlanned;

  private Idle() {
  }

  /** Returns the session that was used last, or null. */
  static synchronized Session take(Source source) {
    Deque<Session> sessions = SESSIONS.get(source.identity);
    return sessions == null ? null : sessions.pollFirst();
  }

  /** Keeps a session until that time. Returns false if the source has enough of them. */
  static synchronized boolean put(Source source, Session session, long most, long until) {
    Deque<Session> sessions = SESSIONS.computeIfAbsent(source.identity, key -> new ArrayDeque<>());
    planSweep();
    session.closeAt = until;
    return sessions.size() < most && sessions.offerFirst(session);
  }

  /** Ends the idle sessions of a source. */
  static void close(Source source) {
    for (Session session; (session = take(source)) != null;) {
      session.disconnect();
    }
  }

  private static void planSweep() {
    if (!isSweepPlanned && !SESSIONS.isEmpty()) {
      isSweepPlanned = true;
      Alarm.at(Clock.now() + Times.SECOND,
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
    isSweepPlanned = false;
    planSweep();
    return old;
  }
}

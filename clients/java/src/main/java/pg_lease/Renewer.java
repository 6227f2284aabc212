package pg_lease;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * Renews all leases of a Leases object in batches. An alarm starts each round in the background.
 *
 * <p>Renewals go on after a loss by the clock, and after the loss of one of several leases. So
 * other owners do not start beside work that stops slowly.
 */
final class Renewer {
  private static final long LOCKED_PAUSE = 200 * Times.MILLISECOND;
  private static final long BATCH_WAIT = 100 * Times.MILLISECOND;

  private final Sessions sessions;
  private final Outage outage = new Outage(200);

  // Guarded by this object
  private final Map<Holding, Entry> entries = new HashMap<>();
  private Alarm next; // stays set during its round
  private Session busy;
  private Times shortest; // among all leases of this round

  Renewer(Sessions sessions) {
    this.sessions = sessions;
  }

  synchronized void add(Holding holding, long sent) {
    Entry entry = new Entry(holding, sent + holding.times.renewal());
    entries.put(holding, entry);
    sessions.count(1, 0);
    plan(entry.dueAt);
    if (noteTtl(holding) && busy != null) {
      busy.hurry(Clock.now() + shortest.silence());
    }
  }

  /** Ends the renewals. Waits briefly for a batch that has locked the row, but ignores it. */
  void remove(Holding holding) {
    Entry entry;
    synchronized (this) {
      entry = entries.remove(holding);
    }
    if (entry != null) {
      if (entry.batch != null) {
        Background.endsBy(entry.batch, Clock.now() + BATCH_WAIT);
      }
      sessions.count(-1, 0);
      rest();
    }
  }

  private synchronized void rest() {
    if (entries.isEmpty() && Alarm.cancel(next)) {
      next = null;
    }
  }

  private void plan(long time) {
    if (next == null || time < next.time && Alarm.cancel(next)) {
      next = Alarm.at(time, () -> Background.run(this::round));
    }
  }

  /** Returns whether that ttl is the shortest so far. */
  private boolean noteTtl(Holding holding) {
    boolean isShorter = shortest == null || holding.times.ttl < shortest.ttl;
    shortest = isShorter ? holding.times : shortest;
    return isShorter;
  }

  private void round() {
    List<Entry> due = new ArrayList<>();
    try {
      collect(due).forEach(this::remove);
      while (!due.isEmpty()) {
        List<Entry> batch = firstBatch(due);
        renew(batch);
        batch.clear();
        outage.end();
      }
    } catch (Throwable error) {
      postpone(due, error);
    } finally {
      planNextRound();
    }
  }

  /** Lists the leases that are due soon, the most urgent first. Returns the expired leases. */
  private synchronized List<Holding> collect(List<Entry> due) {
    List<Holding> expired = new ArrayList<>();
    long now = Clock.now();
    shortest = null;
    for (Entry entry : entries.values()) {
      if (now >= entry.holding.expiry) {
        expired.add(entry.holding);
        continue;
      }
      noteTtl(entry.holding);
      if (entry.dueAt <= now + (entry.isLocked ? 0 : entry.holding.times.ttl / 12)) {
        due.add(entry);
      }
    }
    Collections.sort(due);
    return expired;
  }

  private static List<Entry> firstBatch(List<Entry> due) {
    int count = 0;
    int names = 0;
    while (count < due.size() && names < Statements.BATCH
        && due.get(count).isLocked == due.get(0).isLocked) {
      names += due.get(count++).holding.names.size();
    }
    return due.subList(0, count);
  }

  private synchronized void planNextRound() {
    next = null;
    entries.values().stream().mapToLong(entry -> entry.dueAt).min().ifPresent(this::plan);
  }

  private synchronized void postpone(List<Entry> due, Throwable error) {
    long limit = due.stream().mapToLong(entry -> entry.holding.stopWorkAt).min().orElse(0);
    String what = due.size() == 1 ? due.get(0).holding.title() : due.size() + " leases";
    long again = outage.next("renew " + what, error, limit);
    String trouble = Errors.oneLine(error);
    for (Entry entry : due) {
      entry.dueAt = again;
      entry.holding.trouble = trouble;
    }
  }

  private void renew(List<Entry> batch) throws SQLException, InterruptedException {
    CompletableFuture<Void> done = new CompletableFuture<>();
    try (Session session = connect()) {
      batch.forEach(entry -> entry.batch = done);
      setBusy(session);
      try {
        send(session, batch);
      } finally {
        setBusy(null);
      }
    } finally {
      done.complete(null);
    }
  }

  private Session connect() throws SQLException, InterruptedException {
    Session session = sessions.takeReserve();
    return session != null ? session : sessions.take(Times.NEVER, shortest().connect(), true);
  }

  private synchronized Times shortest() {
    return shortest;
  }

  private synchronized void setBusy(Session session) {
    busy = session;
  }

  private void send(Session session, List<Entry> batch) throws SQLException {
    Object[] columns = Statements.columns(batch.stream().map(entry -> entry.holding).toList());
    long sent = Clock.now();
    try {
      List<Object> answers = Arrays.asList(
          (Object[]) session.ask(sent + shortest().silence(), Statements.RENEW_EACH, columns));
      int first = 0;
      for (Entry entry : batch) {
        int end = first + entry.holding.names.size();
        note(entry, answers.subList(first, end), sent);
        first = end;
      }
    } catch (SQLException error) {
      // Before version 1.2, one locked row or one refused ttl fails the whole statement.
      if (!Errors.has(error, Errors.LOCKED, "22") || session.statements == null
          || !session.statements.isOld) {
        throw error;
      }
      if (batch.size() == 1) {
        repeatSoon(batch.get(0), Errors.oneLine(error));
        return;
      }
      for (Entry entry : batch) {
        send(session, List.of(entry));
      }
    }
  }

  private synchronized void note(Entry entry, List<Object> answers, long sent) {
    Holding holding = entry.holding;
    if (!entries.containsKey(holding)) {
      return;
    }
    if (answers.contains(false)) {
      holding.noteRefusedRenewal();
    }
    if (answers.contains(null)) {
      repeatSoon(entry, "its row is locked, or the server refuses its ttl");
    } else if (answers.contains(true)) {
      holding.countFrom(sent);
      entry.isLocked = false;
      entry.dueAt = sent + holding.times.renewal();
    } else {
      holding.expiry = sent; // nothing is left to renew or release
    }
  }

  private synchronized void repeatSoon(Entry entry, String trouble) {
    entry.isLocked = true;
    entry.dueAt = Clock.now() + LOCKED_PAUSE;
    entry.holding.trouble = trouble;
  }

  private static final class Entry implements Comparable<Entry> {
    final Holding holding;
    long dueAt;
    boolean isLocked;
    volatile CompletableFuture<?> batch; // the end of the last batch with this lease

    Entry(Holding holding, long dueAt) {
      this.holding = holding;
      this.dueAt = dueAt;
    }

    @Override
    public int compareTo(Entry other) {
      return isLocked == other.isLocked ? Long.compare(holding.stopWorkAt, other.holding.stopWorkAt)
          : Boolean.compare(isLocked, other.isLocked);
    }
  }
}

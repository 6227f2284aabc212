package pg_lease;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import pg_lease.Connections.Purpose;

/**
 * Renews all leases of a Leases object in batches. An alarm starts each round in the background.
 *
 * <p>Renewals go on after a loss by the clock, and after the loss of one of several leases. So
 * other owners do not start beside work that stops slowly.
 */
final class Renewer {
  private final Connections connections;
  private final Outage outage = new Outage(Timeouts.SHORT_BACKOFF);

  // Guarded by this object
  private final Map<Tenure, Entry> entries = new HashMap<>();
  private Alarm next; // stays set during its round
  private Session busy;
  private Timeouts shortest; // among all leases of this round
  private long needed; // for an answer, as the last renewal has shown

  Renewer(Connections connections) {
    this.connections = connections;
  }

  synchronized void add(Tenure tenure, long sent) {
    Entry entry = new Entry(tenure, sent + tenure.timeouts.renewalInterval());
    entries.put(tenure, entry);
    connections.isRenewing = true;
    plan(entry.dueAt);
    if (noteTtl(tenure) && busy != null) {
      busy.hurry(Clock.now() + patience());
    }
  }

  /** Ends the renewals. Waits briefly for a batch that has locked the row, but ignores it. */
  void remove(Tenure tenure) {
    Entry entry = withdraw(tenure);
    if (entry != null && entry.batch != null) {
      Background.endsBy(entry.batch, Clock.now() + Timeouts.RENEWAL_DRAIN_TIMEOUT);
    }
  }

  private synchronized Entry withdraw(Tenure tenure) {
    Entry entry = entries.remove(tenure);
    if (entries.isEmpty()) {
      connections.isRenewing = false;
      needed = 0;
      next = Alarm.cancel(next) ? null : next;
    }
    return entry;
  }

  private void plan(long time) {
    if (next == null || time < next.time && Alarm.cancel(next)) {
      next = Alarm.at(time, () -> Background.run(this::round));
    }
  }

  /** Returns whether that ttl is the shortest so far. */
  private boolean noteTtl(Tenure tenure) {
    boolean isShorter = shortest == null || tenure.timeouts.ttl < shortest.ttl;
    shortest = isShorter ? tenure.timeouts : shortest;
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
  private synchronized List<Tenure> collect(List<Entry> due) {
    List<Tenure> expired = new ArrayList<>();
    long now = Clock.now();
    shortest = null;
    for (Entry entry : entries.values()) {
      if (now >= entry.tenure.expiry) {
        expired.add(entry.tenure);
        continue;
      }
      noteTtl(entry.tenure);
      if (entry.dueAt <= now + (entry.isLocked ? 0 : entry.tenure.timeouts.ttl / 12)) {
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
      names += due.get(count++).tenure.names.size();
    }
    return due.subList(0, count);
  }

  private synchronized void planNextRound() {
    next = null;
    entries.values().stream().mapToLong(entry -> entry.dueAt).min().ifPresent(this::plan);
  }

  private synchronized void postpone(List<Entry> due, Throwable error) {
    long limit = due.stream().mapToLong(entry -> entry.tenure.stopWorkAt).min().orElse(0);
    String what = due.size() == 1 ? due.get(0).tenure.title() : due.size() + " leases";
    long again = outage.next("renew " + what, error, limit);
    String trouble = Errors.oneLine(error);
    for (Entry entry : due) {
      entry.dueAt = again;
      entry.tenure.trouble = trouble;
    }
  }

  private void renew(List<Entry> batch) throws SQLException, InterruptedException {
    CompletableFuture<Void> done = new CompletableFuture<>();
    int seconds = shortest().renewalConnectTimeout();
    try {
      connections.use(Purpose.RENEWAL, Clock.now() + seconds * Timeouts.SECOND, seconds, session -> {
        batch.forEach(entry -> entry.batch = done);
        setBusy(session);
        try {
          send(session, batch);
          return null;
        } finally {
          setBusy(null);
        }
      });
    } finally {
      done.complete(null);
    }
  }

  /** Returns how long an answer may take. A short ttl must not fail the renewals of long ones. */
  private synchronized long patience() {
    return Math.max(shortest.renewalTimeout(), needed);
  }

  /** Gives the next renewal twice the time of this one. Only an answer can lower that time. */
  private synchronized void noteDuration(long sent, boolean isAnswered) {
    needed = Math.max(2 * (Clock.now() - sent), isAnswered ? 0 : needed);
  }

  private synchronized Timeouts shortest() {
    return shortest;
  }

  private synchronized void setBusy(Session session) {
    busy = session;
  }

  private void send(Session session, List<Entry> batch) throws SQLException {
    Object[] columns = Statements.columns(batch.stream().map(entry -> entry.tenure).toList());
    long sent = Clock.now();
    long until = Math.min(sent + patience(),
        batch.stream().mapToLong(entry -> entry.tenure.expiry).max().orElseThrow());
    try {
      List<Object> answers =
          Arrays.asList((Object[]) session.ask(until, Statements.RENEW_EACH, columns).value());
      noteDuration(sent, true);
      note(session, batch, answers, sent);
    } catch (SQLException error) {
      noteDuration(sent, false);
      // Before version 1.2, one locked row or one refused ttl fails the whole statement.
      if (!Errors.has(error, Errors.LOCKED, "22")
          || session.has(until, Statements.Feature.NO_WAIT)) {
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

  /** Notes the refused renewals last, because their reason needs another statement. */
  private void note(Session session, List<Entry> batch, List<Object> answers, long sent) {
    List<Entry> refused = new ArrayList<>();
    int first = 0;
    for (Entry entry : batch) {
      List<Object> own = answers.subList(first, first + entry.tenure.names.size());
      first += own.size();
      if (own.stream().allMatch(Boolean.FALSE::equals) && entry.tenure.mindsRefusal()) {
        refused.add(entry);
      } else {
        note(entry, own, sent, null);
      }
    }
    if (!refused.isEmpty()) {
      Map<Tenure, String> reasons = Roles.explain(session, Clock.now() + patience(),
          refused.stream().map(entry -> entry.tenure).toList());
      refused.forEach(entry -> note(entry, Arrays.asList(false), sent, reasons.get(entry.tenure)));
    }
  }

  private synchronized void note(Entry entry, List<Object> answers, long sent, String refusal) {
    Tenure tenure = entry.tenure;
    if (!entries.containsKey(tenure)) {
      return;
    }
    if (answers.contains(false)) {
      tenure.noteRefusedRenewal(refusal);
    }
    if (answers.contains(null)) {
      repeatSoon(entry, "its row is locked, or the server refuses its ttl");
    } else if (answers.contains(true)) {
      tenure.noteRenewal(sent);
      entry.isLocked = false;
      entry.dueAt = sent + tenure.timeouts.renewalInterval();
    } else {
      tenure.expiry = sent; // nothing is left to renew or release
    }
  }

  private synchronized void repeatSoon(Entry entry, String trouble) {
    entry.isLocked = true;
    entry.dueAt = Clock.now() + Timeouts.LOCKED_RETRY_DELAY;
    entry.tenure.trouble = trouble;
  }

  private static final class Entry implements Comparable<Entry> {
    final Tenure tenure;
    long dueAt;
    boolean isLocked;
    volatile CompletableFuture<?> batch; // the end of the last batch with this lease

    Entry(Tenure tenure, long dueAt) {
      this.tenure = tenure;
      this.dueAt = dueAt;
    }

    @Override
    public int compareTo(Entry other) {
      return isLocked == other.isLocked ? Long.compare(tenure.stopWorkAt, other.tenure.stopWorkAt)
          : Boolean.compare(isLocked, other.isLocked);
    }
  }
}

package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** What the leases of one Leases object share. No part has a thread while it is idle. */
final class Parts {
  final Holdings holdings = new Holdings();
  final Sessions sessions;
  final Calls calls;
  final Renewer renewer;
  final Releases releases;
  final Waits waits;
  final Polls polls;

  Parts(Source source, boolean mayBePool, LeaseSettings settings) {
    sessions = new Sessions(source, mayBePool, settings.connections);
    calls = new Calls(sessions, settings.connections);
    renewer = new Renewer(sessions);
    releases = new Releases(calls);
    waits = new Waits(settings.waits == null ? source::usualWaits : () -> settings.waits);
    polls = new Polls(calls);
  }

  /** Watches and renews a lease whose grant was requested at that time. */
  void hold(Holding holding, long sent) {
    holding.countFrom(sent);
    holdings.add(holding);
    renewer.add(holding, sent);
  }

  void forget(Holding holding) {
    holdings.remove(holding);
    renewer.remove(holding);
  }

  /** Ends the renewals and releases the lease. The reserve stays, because a pool may be empty. */
  void release(Holding holding, boolean hasWorked) {
    sessions.count(0, 1);
    try {
      forget(holding);
      releases.release(holding, hasWorked);
    } finally {
      sessions.count(0, -1);
    }
  }

  /** Sends a statement that belongs to no holding, and may be repeated. It has 10 seconds. */
  Object ask(String statement, Object... values) throws SQLException, InterruptedException {
    waits.checkOpen();
    Times times = new Times(Duration.ofMinutes(1), Duration.ZERO, null);
    return calls.insist(Clock.now() + times.answer(), times, statement, values);
  }

  void close() {
    long until = Clock.now() + Releases.TIME;
    CompletableFuture<Void> left = waits.close();
    holdings.loseAll("the Leases object was closed");
    releases.await();
    Background.endsBy(left, until);
    sessions.close();
  }
}

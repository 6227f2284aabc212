package pg_lease;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The tenures of a Leases object, each from its call to the end of its release. */
final class Tenures {
  final Renewer renewer;

  private final Connections connections;
  private final Releases releases;
  private final Set<Tenure> all = ConcurrentHashMap.newKeySet();
  private final Map<String, Tenure> held = new ConcurrentHashMap<>();

  Tenures(Connections connections, Renewer renewer, Releases releases) {
    this.connections = connections;
    this.renewer = renewer;
    this.releases = releases;
  }

  void add(Tenure tenure) {
    all.add(tenure);
    connections.count(1);
  }

  /** Watches and renews a lease whose grant was requested at that time. */
  void hold(Tenure tenure, long sent) {
    tenure.countFrom(sent);
    tenure.names.forEach(name -> held.put(name, tenure));
    renewer.add(tenure, sent);
  }

  /** Returns the latest tenure with that name whose work has not ended, or null. */
  Tenure find(String name) {
    return held.get(name);
  }

  /** Ends the renewals and releases the lease. */
  void release(Tenure tenure, boolean hasWorked) {
    forget(tenure);
    releases.release(tenure, hasWorked, () -> leave(tenure));
  }

  /** Releases a grant that came after its caller had given up, once the tenure is over. */
  void releaseLateGrant(Tenure tenure) {
    tenure.gone.thenRun(() -> releases.releaseLater(tenure));
  }

  /** Ends a tenure that needs no release. */
  void remove(Tenure tenure) {
    forget(tenure);
    leave(tenure);
  }

  private void forget(Tenure tenure) {
    tenure.names.forEach(name -> held.remove(name, tenure));
    renewer.remove(tenure);
  }

  private void leave(Tenure tenure) {
    if (tenure.gone.complete(null)) {
      all.remove(tenure);
      connections.count(-1);
    }
  }

  /** Tells each work of its loss. */
  void loseAll(String reason) {
    all.stream().filter(Tenure::hasWork).forEach(tenure -> tenure.lose(reason));
  }

  /** Waits until all calls have ended and all leases are released, except this thread's work. */
  void close(long until) {
    for (Tenure tenure : all) {
      if (tenure.taker != Thread.currentThread() || !tenure.hasWork()) {
        Background.endsBy(tenure.gone, until);
      }
    }
    releases.close();
  }
}

package pg_lease;

import java.util.Collections;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/** The tenures of a Leases object, each from its call to the end of its release. */
final class Tenures {
  private final Set<Tenure> all = ConcurrentHashMap.newKeySet();
  private final Map<String, Tenure> held = new ConcurrentHashMap<>();

  void add(Tenure tenure, Login login) {
    tenure.login = login;
    all.add(tenure);
    login.connections.count(1);
  }

  /** Lets another Login serve a tenure that has no grant yet. */
  void move(Tenure tenure, Login login) {
    Login earlier = tenure.login;
    add(tenure, login);
    earlier.connections.count(-1);
  }

  /** Watches and renews a lease whose grant was requested at that time. */
  void hold(Tenure tenure, long sent) {
    tenure.countFrom(sent);
    tenure.names.forEach(name -> held.put(name, tenure));
    tenure.login.renewer.add(tenure, sent);
  }

  /** Returns the latest tenure with that name whose work has not ended, or null. */
  Tenure find(String name) {
    return held.get(name);
  }

  /** Returns a tenure with other names that the same thread has taken and still holds, or null. */
  Tenure otherOfTaker(Tenure tenure) {
    return held.values().stream().filter(other -> other.taker == tenure.taker && !other.isLost()
        && Collections.disjoint(other.names, tenure.names)).findAny().orElse(null);
  }

  /** Returns a tenure that this thread has released inside its open fence, or null. */
  Tenure keptByFence() {
    Thread thread = Thread.currentThread();
    return all.stream().filter(each -> each.taker == thread && each.isKeptByFence)
        .findAny().orElse(null);
  }

  /** Ends the renewals and releases the lease. */
  void release(Tenure tenure, boolean hasWorked) {
    forget(tenure);
    tenure.login.releases.release(tenure, hasWorked, () -> leave(tenure));
  }

  /** Releases the lease in the background when a step has ended. Renewals go on until then. */
  void releaseAfter(CompletableFuture<?> step, Tenure tenure, boolean hasWorked) {
    forgetNames(tenure);
    Releases.PENDING.waitFor(tenure.gone);
    step.whenCompleteAsync((value, error) -> release(tenure, hasWorked), Background::run);
  }

  /** Releases a grant that came after its caller had given up, once the tenure is over. */
  void releaseLateGrant(Tenure tenure) {
    tenure.gone.thenRun(() -> tenure.login.releases.releaseLater(tenure));
  }

  /** Ends a tenure that needs no release. */
  void remove(Tenure tenure) {
    forget(tenure);
    leave(tenure);
  }

  private void forget(Tenure tenure) {
    forgetNames(tenure);
    tenure.login.renewer.remove(tenure);
  }

  private void forgetNames(Tenure tenure) {
    tenure.names.forEach(name -> held.remove(name, tenure));
  }

  private void leave(Tenure tenure) {
    if (tenure.gone.complete(null)) {
      all.remove(tenure);
      tenure.login.connections.count(-1);
    }
  }

  /** Tells each work of its loss. */
  void loseAll(String reason) {
    all.stream().filter(Tenure::hasWork).forEach(tenure -> tenure.lose(reason));
  }

  /** Waits until all calls have ended and all leases are released, except this thread's work. */
  void close(long until) {
    all.forEach(tenure -> tenure.recordBy = until - Timeouts.LOST_RELEASE_TIMEOUT);
    for (Tenure tenure : all) {
      if (tenure.taker != Thread.currentThread() || !tenure.hasWork()) {
        Background.endsBy(tenure.gone, until);
      }
    }
    all.forEach(tenure -> tenure.login.releases.close());
  }
}

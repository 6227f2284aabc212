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

  void add(Tenure tenure, Components components) {
    tenure.components = components;
    all.add(tenure);
    components.connections.addTenures(1);
  }

  /** Lets another Login serve a tenure that has no grant yet. */
  void move(Tenure tenure, Components components) {
    Components earlier = tenure.components;
    add(tenure, components);
    earlier.connections.addTenures(-1);
  }

  /** Watches and renews a lease whose grant was requested at that time. */
  void hold(Tenure tenure, long sent) {
    tenure.countFrom(sent);
    tenure.names.forEach(name -> held.put(name, tenure));
    tenure.components.renewer.add(tenure, sent);
  }

  /** Returns the latest tenure with that name whose work has not ended, or null. */
  Tenure find(String name) {
    return held.get(name);
  }

  /** Returns a tenure with other names that the same thread has taken and still holds, or null. */
  Tenure otherOfAcquirer(Tenure tenure) {
    return held.values().stream().filter(other -> other.acquirer == tenure.acquirer && !other.isLost()
        && Collections.disjoint(other.names, tenure.names)).findAny().orElse(null);
  }

  /** Returns a tenure that this thread has released inside its open fence, or null. */
  Tenure behindOwnFence() {
    Thread thread = Thread.currentThread();
    return all.stream().filter(each -> each.acquirer == thread && each.isBehindOwnFence)
        .findAny().orElse(null);
  }

  /** Ends the renewals and releases the lease. */
  void release(Tenure tenure, boolean wasUsed) {
    forget(tenure);
    tenure.components.releases.release(tenure, wasUsed, () -> leave(tenure));
  }

  /** Releases the lease in the background when a step has ended. Renewals go on until then. */
  void releaseAfter(CompletableFuture<?> step, Tenure tenure, boolean wasUsed) {
    forgetNames(tenure);
    Releases.PENDING.waitFor(tenure.ended);
    step.whenCompleteAsync((value, error) -> release(tenure, wasUsed), Background::run);
  }

  /** Releases a grant that came after its caller had given up, once the tenure is over. */
  void releaseLateGrant(Tenure tenure) {
    tenure.ended.thenRun(() -> tenure.components.releases.releaseLater(tenure));
  }

  /** Ends a tenure that needs no release. */
  void remove(Tenure tenure) {
    forget(tenure);
    leave(tenure);
  }

  private void forget(Tenure tenure) {
    forgetNames(tenure);
    tenure.components.renewer.remove(tenure);
  }

  private void forgetNames(Tenure tenure) {
    tenure.names.forEach(name -> held.remove(name, tenure));
  }

  private void leave(Tenure tenure) {
    if (tenure.ended.complete(null)) {
      all.remove(tenure);
      tenure.components.connections.addTenures(-1);
    }
  }

  /** Tells each work of its loss. */
  void loseAll(String reason) {
    all.stream().filter(Tenure::isInUse).forEach(tenure -> tenure.lose(reason));
  }

  /** Waits until all calls have ended and all leases are released, except this thread's work. */
  void close(long until) {
    all.forEach(tenure -> tenure.recordDeadline = until - Timeouts.LOST_RELEASE_TIMEOUT);
    for (Tenure tenure : all) {
      if (tenure.acquirer != Thread.currentThread() || !tenure.isInUse()) {
        Background.endsBy(tenure.ended, until);
      }
    }
    all.forEach(tenure -> tenure.components.releases.close());
  }
}

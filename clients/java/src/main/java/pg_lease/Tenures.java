package pg_lease;

import java.util.Collections;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The tenures of a Leases object, each from its first attempt until its release is done. Any thread
 * may call it. It needs no lock, because both collections are concurrent.
 */
final class Tenures {
  private final Set<Tenure> all = ConcurrentHashMap.newKeySet();
  private final Map<String, Tenure> held = new ConcurrentHashMap<>();

  /** Adds a tenure. Before the grant, it may be added again with another user's components. */
  void add(Tenure tenure, Components components) {
    tenure.components = components;
    all.add(tenure);
    components.connections.addTenures(1);
  }

  /** Starts the deadline and the renewals of a lease that was requested at that time. */
  void hold(Tenure tenure, long sent) {
    tenure.countFrom(sent);
    tenure.names.forEach(name -> held.put(name, tenure));
    tenure.components.renewer.add(tenure, sent);
  }

  /** Returns the latest tenure with that name that the application still uses, or null. */
  Tenure find(String name) {
    return held.get(name);
  }

  /** Returns a tenure with other names that the same thread acquired and still holds, or null. */
  Tenure otherOfAcquirer(Tenure tenure) {
    return held.values().stream().filter(each -> each.acquirer == tenure.acquirer && !each.isLost()
        && Collections.disjoint(each.names, tenure.names)).findAny().orElse(null);
  }

  /** Returns a tenure that this thread has released inside its open fence, or null. */
  Tenure behindOwnFence() {
    return all.stream().filter(each -> each.acquirer == Thread.currentThread())
        .filter(each -> each.isBehindOwnFence).findAny().orElse(null);
  }

  void release(Tenure tenure, boolean wasUsed) {
    forgetNames(tenure);
    tenure.components.releases.release(tenure, wasUsed, () -> end(tenure));
  }

  /** Releases the lease in the background after a step, and keeps renewing it until then. */
  void releaseAfter(CompletableFuture<?> step, Tenure tenure, boolean wasUsed) {
    forgetNames(tenure);
    Releases.PENDING.add(tenure.ended);
    step.whenCompleteAsync((_, _) -> release(tenure, wasUsed), Background::run);
  }

  /** Releases a grant that arrived after its caller had left, once the tenure has ended. */
  void releaseLateGrant(Tenure tenure) {
    tenure.ended.thenRun(() -> tenure.components.releases.releaseLater(tenure));
  }

  /** Removes the place of a waiter in the background, and then ends its tenure. */
  void giveUpPlace(Tenure tenure) {
    Releases.PENDING.add(tenure.ended);
    Releases releases = tenure.components.releases;
    CompletableFuture.runAsync(() -> releases.giveUpPlace(tenure), Background::run)
        .whenComplete((_, _) -> end(tenure));
  }

  /** Ends a tenure that needs no release. */
  void remove(Tenure tenure) {
    forgetNames(tenure);
    tenure.components.renewer.remove(tenure);
    end(tenure);
  }

  private void forgetNames(Tenure tenure) {
    tenure.names.forEach(name -> held.remove(name, tenure));
  }

  /** Marks the tenure as ended, which close() waits for, and frees its reserved session. */
  private void end(Tenure tenure) {
    if (tenure.ended.complete(null)) {
      all.remove(tenure);
      tenure.components.connections.addTenures(-1);
    }
  }

  /** Keeps the loss of the leases that this thread now holds from interrupting it. */
  void disableOwnInterrupts() {
    all.stream().filter(tenure -> tenure.acquirer == Thread.currentThread())
        .forEach(tenure -> tenure.setLossSignal(() -> { }));
  }

  /** Signals a loss for every lease that is in use. */
  void loseAll(String reason) {
    all.stream().filter(Tenure::isInUse).forEach(tenure -> tenure.lose(reason));
  }

  /** Signals a loss for every lease that is in use, and sets the deadline for their records. */
  void beginClose(long recordDeadline) {
    all.forEach(tenure -> tenure.recordDeadline = recordDeadline);
    loseAll("the Leases object is closed");
  }

  /**
   * Waits until all tenures have ended, except those that this thread is still using. The releases
   * that are still retrying at the deadline then give up.
   */
  void close(long until) {
    for (Tenure tenure : all) {
      if (tenure.acquirer != Thread.currentThread() || !tenure.isInUse()) {
        Background.endsBy(tenure.ended, until);
      }
    }
    all.forEach(tenure -> tenure.components.releases.close());
  }
}

package pg_lease;

/** Logs warnings about waits that may be deadlocks. It never ends a wait. */
final class Deadlocks {
  private Deadlocks() {}

  /** Warns if the waiter's own thread holds one of the names. */
  static void warnIfNested(Tenures tenures, Tenure tenure) {
    for (String name : tenure.names) {
      Tenure other = tenures.find(name);
      if (other != null && other.acquirer == tenure.acquirer) {
        Log.warn("the holder of " + other.title() + " is waiting for its own lease:"
            + " leases are not reentrant, so remove the nested call, or use Leases.lock()", null);
      }
    }
  }

  /** Two holders that wait for each other keep renewing, so nothing else would report it. */
  static void warnAfterLongWait(Tenures tenures, Tenure tenure) {
    Tenure held = tenures.otherOfAcquirer(tenure);
    Tenure fenced = tenures.behindOwnFence();
    String hasWaited = " has waited 10 s for " + tenure.title()
        + "; acquire all the leases in one call, with a list of names";
    if (held != null) {
      Log.warn("possible deadlock: the holder of " + held.title() + hasWaited, null);
    } else if (fenced != null) {
      Log.warn("possible deadlock: an open fenced transaction still holds " + fenced.title()
          + ", and a call" + hasWaited, null);
    }
  }
}

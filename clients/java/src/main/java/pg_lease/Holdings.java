package pg_lease;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The holdings of a Leases object whose work has not ended. */
final class Holdings {
  private final Set<Holding> all = ConcurrentHashMap.newKeySet();
  private final Map<String, Holding> latest = new ConcurrentHashMap<>();

  void add(Holding holding) {
    all.add(holding);
    holding.names.forEach(name -> latest.put(name, holding));
  }

  void remove(Holding holding) {
    all.remove(holding);
    holding.names.forEach(name -> latest.remove(name, holding));
  }

  /** Returns the latest holding with that name, or null. */
  Holding find(String name) {
    return latest.get(name);
  }

  void loseAll(String reason) {
    all.forEach(holding -> holding.lose(reason));
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

/** Whether a delayed ShedLock task learns from the view leases that a rival has run it. */
class FrozenTaskTest extends FailoverFixture {
  private static final String READ = ".leases ";
  private static final String ATTEMPT = ".lease_try(";

  /**
   * Returns a machine that freezes while an action runs, when it sends that statement for the first
   * time after the period.
   *
   * @param method "execute" to freeze before the request, or "close" to freeze after the response
   */
  private Leases freezing(String statement, String method, Callable<?> action) {
    AtomicBoolean hasFrozen = new AtomicBoolean();
    InvocationHandler freeze = (target, call, arguments) -> {
      if (call.getName().equals(method) && target.toString().contains(statement) && !isInPeriod()
          && !hasFrozen.getAndSet(true)) {
        action.call();
      }
      return call.invoke(target, arguments);
    };
    return closing(new Leases(() -> wrap(Connection.class, DriverManager.getConnection(url),
        (db, call, arguments) -> {
          Object result = call.invoke(db, arguments);
          return result instanceof PreparedStatement prepared
              ? wrap(PreparedStatement.class, prepared, freeze) : result;
        })));
  }

  private static <T> T wrap(Class<T> type, T target, InvocationHandler handler) {
    return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
        (_, call, arguments) -> {
          try {
            return handler.invoke(target, call, arguments);
          } catch (InvocationTargetException error) {
            throw error.getCause();
          }
        }));
  }

  @Test
  void frozenMachineSkipsTaskOnlyIfAnotherHasHadIt() throws Exception {
    sql("SELECT lease_try(name, 'old', '1 h') FROM unnest('{running,dead,alone}'::text[]) AS name");
    failOver(4);
    Leases other = machine();
    final List<Future<Boolean>> skipped = List.of(
        start(freezing(READ, "execute", () -> runs(other, "early", 0)), "early", 20),
        start(freezing(ATTEMPT, "execute", () -> runs(other, "late", 0)), "late", 20),
        start(freezing(ATTEMPT, "execute",
            () -> sql(url, "SELECT lease_release('running', 'old')")), "running", 20));
    Future<Boolean> afterExpiry = start(freezing(ATTEMPT, "execute",
        () -> sql(url, "SELECT pg_sleep(0.1) FROM lease_renew('dead', 'old', '1 ms')")), "dead", 0);
    Leases alone = freezing(READ, "close", () -> sql(url, "SELECT pg_sleep(2)"));
    sql(url, "SELECT pg_sleep(0.5) FROM lease_release('alone', 'old')");
    assertTrue(runs(alone, "alone", 0));
    assertTrue(afterExpiry.get());
    for (Future<Boolean> hasRun : skipped) {
      assertFalse(hasRun.get());
    }
    // A task that is skipped leaves no lockAtLeastFor behind.
    await(url, "SELECT bool_and(state = 'free') FROM leases"
        + " WHERE name IN ('early', 'late', 'running', 'dead', 'alone')");
  }
}

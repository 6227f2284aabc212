package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.net.URL;
import java.net.URLClassLoader;
import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Commits that wait for a missing standby. The conformance tests have the other cases. */
class StandbyTest extends Fixture {
  private static void setStandby(String name) throws Exception {
    sql("ALTER SYSTEM SET synchronous_standby_names = '" + name + "'");
    sql("SELECT pg_reload_conf()");
    await("SELECT current_setting('synchronous_standby_names') = '" + name + "'");
    sql("CHECKPOINT"); // The setting takes effect once the checkpointer has read it.
  }

  @AfterEach
  void resumeCommits() throws Exception {
    setStandby("");
  }

  @Test
  void queryTimeoutOfTheDriverStartsNoJob() throws Exception {
    Leases impatient = closing(new Leases(URL + "&queryTimeout=1", null, null));
    setStandby("missing");
    assertThrows(SQLException.class, () -> impatient.run("job", SHORT_TTL, NEVER));
  }

  @Test
  void queryTimeoutOfWrapperStartsNoJobUntilStandbyIsBack() throws Exception {
    Driver copy = copyOfDriver();
    Map<String, TimeoutWrapper> wrappers = Map.of(
        "extended", new TimeoutWrapper(Fixture::connect),
        "simple",
        new TimeoutWrapper(() -> DriverManager.getConnection(URL + "&preferQueryMode=simple")),
        "other class loader", new TimeoutWrapper(() -> copy.connect(URL, new Properties())));
    setStandby("missing");
    Map<String, CompletableFuture<Lease>> calls = new HashMap<>();
    wrappers.forEach((name, wrapper) -> {
      Leases wrapped = closing(new Leases(wrapper));
      calls.put(name, Background.start(() -> wrapped.acquire(name, TTL)));
    });
    for (String name : calls.keySet()) {
      // The first statement is an attempt, and the second is a blocking acquire.
      eventually(() -> calls.get(name).isDone() || wrappers.get(name).retries >= 2);
      assertFalse(calls.get(name).isDone(), name);
    }
    assertTrue(hasLogged("the wait for the synchronous standby was cancelled"));
    setStandby("");
    for (CompletableFuture<Lease> call : calls.values()) {
      call.get().close();
    }
  }

  @Test
  void queryTimeoutOfWrapperExtendsNoDeadline() throws Exception {
    Leases wrapped = closing(new Leases(new TimeoutWrapper(Fixture::connect)));
    // With this TTL, the wrapper cancels a renewal before the library does.
    Lease lease = wrapped.acquire("renewed", Duration.ofSeconds(9));
    closing(lease::end);
    Tenure tenure = lease.tenure;
    setStandby("missing");
    long deadline = tenure.lossDeadline;
    eventually(() -> tenure.renewalError != null || tenure.lossDeadline != deadline);
    assertEquals(deadline, tenure.lossDeadline);
  }

  @Test
  void queryTimeoutOfWrapperFailsNoFinishedJobOrRelease() throws Exception {
    TimeoutWrapper wrapper = new TimeoutWrapper(Fixture::connect);
    Leases wrapped = closing(new Leases(wrapper));
    sql("SELECT lease_try('orphan', 'crashed', '1 min')");
    assertTrue(wrapped.run("finished", OPTIONS.once("key").keep(Duration.ofHours(1)),
        _ -> setStandby("missing")));
    assertEquals("succeeded", sql("SELECT state FROM lease_runs WHERE name = 'finished'"));
    assertEquals(List.of("orphan"), wrapped.releaseAll("crashed"));
    assertTrue(wrapper.warnings.get() > 0);
    assertFalse(hasLogged("the wait for the synchronous standby was cancelled"));
  }

  /** Loads the driver again, as an application server does for its data sources. */
  private Driver copyOfDriver() throws Exception {
    URL[] jar = {org.postgresql.Driver.class.getProtectionDomain().getCodeSource().getLocation()};
    ClassLoader loader = closing(new URLClassLoader(jar, ClassLoader.getPlatformClassLoader()));
    return (Driver) loader.loadClass("org.postgresql.Driver").getConstructor().newInstance();
  }

  /** Like WildFly's data source, this has a query timeout that setQueryTimeout(0) does not lift. */
  private static final class TimeoutWrapper implements Leases.Connector {
    final AtomicInteger warnings = new AtomicInteger(); // This counts statements with a warning.
    volatile int retries; // This counts those that another statement has followed.

    private final Leases.Connector plain;

    TimeoutWrapper(Leases.Connector plain) {
      this.plain = plain;
    }

    @Override
    public Connection connect() throws SQLException {
      Connection db = plain.connect();
      return proxy(Connection.class, (_, method, values) -> {
        Object result = forward(db, method, values);
        return result instanceof PreparedStatement statement ? wrap(statement) : result;
      });
    }

    private PreparedStatement wrap(PreparedStatement statement) {
      return proxy(PreparedStatement.class, (_, method, values) -> {
        if (!method.getName().equals("execute")) {
          return forward(statement, method, values);
        }
        retries = warnings.get();
        statement.setQueryTimeout(1);
        boolean hasRows = statement.execute();
        warnings.addAndGet(statement.getWarnings() == null ? 0 : 1);
        return hasRows;
      });
    }

    private static <T> T proxy(Class<T> type, InvocationHandler handler) {
      return type.cast(
          Proxy.newProxyInstance(Fixture.class.getClassLoader(), new Class<?>[] {type}, handler));
    }

    private static Object forward(Object target, Method method, Object[] values) throws Throwable {
      try {
        return method.invoke(target, values);
      } catch (InvocationTargetException error) {
        throw error.getCause();
      }
    }
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;

/** The warning about Spring's routers, which may send one name to several databases. */
final class RoutingTest extends Fixture {
  private static final String ADVICE = "create a Leases object for each database";

  static List<UnaryOperator<DataSource>> proxies() {
    return List.of(source -> source,
        LazyConnectionDataSourceProxy::new,
        TransactionAwareDataSourceProxy::new,
        source -> new TransactionAwareDataSourceProxy(new LazyConnectionDataSourceProxy(source)));
  }

  @ParameterizedTest
  @MethodSource("proxies")
  void routerWorksAndCausesOneWarning(UnaryOperator<DataSource> proxy) throws Exception {
    DataSource router = router();
    for (int request = 0; request < 2; request++) {
      assertTrue(closing(new Leases(proxy.apply(router))).run("routed", TTL, Lease::check));
    }
    assertEquals(1, logged(ADVICE));
  }

  @ParameterizedTest
  @MethodSource("proxies")
  void plainPoolCausesNoWarning(UnaryOperator<DataSource> proxy) throws Exception {
    assertTrue(closing(new Leases(proxy.apply(pool(2)))).run("plain", TTL, Lease::check));
    assertFalse(hasLogged(ADVICE));
  }

  @Test
  void warningIsLoggedInTheCallersThread() {
    List<Thread> writers = new CopyOnWriteArrayList<>();
    LOG.setFilter(
        entry -> entry.getMessage().contains(ADVICE) && writers.add(Thread.currentThread()));
    closing(new Leases(router()));
    assertEquals(List.of(Thread.currentThread()), writers);
  }

  /** Returns an indirect subclass of AbstractRoutingDataSource, with a default database. */
  private DataSource router() {
    AbstractRoutingDataSource router = new IsolationLevelDataSourceRouter() { };
    router.setTargetDataSources(Map.of());
    router.setDefaultTargetDataSource(pool(2));
    router.afterPropertiesSet();
    return router;
  }
}

package pg_lease;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.ReactiveRecipes;
import example.Recipes;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** The programs in examples/. */
final class ExamplesTest extends Fixture {
  @Test
  void reportRunsUnlessAnotherProcessDoesIt() throws Exception {
    assertEquals("page 1\npage 2\npage 3\n", output(java(CLASS_PATH, "Report", URL)));
    leases.acquire("report", TTL);
    assertEquals("another process does the job\n", output(java(CLASS_PATH, "Report", URL)));
  }

  @Test
  void newDailyJobRunsImmediately() throws Exception {
    Future<?> schedule = Background.start(() -> {
      Recipes.runDaily(leases, Lease::check);
      return null;
    });
    await("SELECT period = '1 day' AND state = 'succeeded' FROM lease_runs"
        + " WHERE name = 'nightly-report'");
    leases.close();
    schedule.get();
  }

  @Test
  void orderIsLockedDuringItsWork() throws Exception {
    Recipes.lockOrder(leases, 17,
        () -> assertEquals("held", assertDoesNotThrow(() -> state("order-17"))));
    assertEquals("free", state("order-17"));
  }

  @Test
  void reactiveJobFinishesWhileItsLeaseIsHeld() throws Exception {
    AtomicReference<Object> lastState = new AtomicReference<>();
    Mono<Object> report = Mono.fromCallable(() -> state("report"))
        .delaySubscription(Duration.ofMillis(50)).doOnNext(lastState::set);
    assertTrue(ReactiveRecipes.runReport(leases, report));
    assertEquals("held", lastState.get());
  }

  @Test
  void reactiveRequestsOfOneThreadExcludeEachOther() throws Exception {
    AtomicInteger inside = new AtomicInteger();
    Mono<Integer> request = ReactiveRecipes.lockOrder(leases, 17, _ -> {
      inside.incrementAndGet();
      return Mono.delay(Duration.ofMillis(50)).map(_ -> inside.getAndDecrement());
    });
    assertEquals(List.of(1, 1, 1, 1, 1),
        Flux.range(0, 5).flatMap(_ -> request).collectList().block());
    awaitState("free", "order-17");
  }

  @Test
  void cancelledReactiveRequestReleasesItsLease() throws Exception {
    Disposable request = ReactiveRecipes.lockOrder(leases, 18, _ -> Mono.never()).subscribe();
    awaitState("held", "order-18");
    request.dispose();
    awaitState("free", "order-18");
  }

  @Test
  void invoicesAreWrittenBehindTheFence() throws Exception {
    sql("DROP TABLE IF EXISTS invoice;"
        + " CREATE TABLE invoice AS SELECT false AS is_sent FROM generate_series(1, 3);"
        + " CREATE TRIGGER fenced BEFORE UPDATE ON invoice"
        + " EXECUTE FUNCTION lease_fenced('invoices')");
    Recipes.sendInvoices(leases, pool(1));
    assertEquals(3L, sql("SELECT count(*) FROM invoice WHERE is_sent"));
    assertEquals("free", state("invoices"));
  }

  @Test
  void transferFencesBothLeases() throws Exception {
    sql("DROP TABLE IF EXISTS account; CREATE TABLE account (id int, balance int);"
        + " INSERT INTO account VALUES (17, 10), (42, 0)");
    for (int id : List.of(17, 42)) {
      sql("CREATE TRIGGER fenced_" + id + " BEFORE UPDATE ON account"
          + " EXECUTE FUNCTION lease_fenced('account-" + id + "')");
    }
    Recipes.transfer(leases, pool(1));
    assertEquals(10, sql("SELECT balance FROM account WHERE id = 42"));
  }

  @Test
  void leaderQueuesAgainAfterEachFormOfLossAndEndsAtOtherErrors() throws Exception {
    AtomicInteger steps = new AtomicInteger();
    assertThrows(IOException.class, () -> Recipes.lead(leases, lease -> {
      if (steps.incrementAndGet() == 3) {
        throw new IOException();
      }
      LeaseTesting.lose(leases, "leader");
      if (steps.get() == 2) {
        sql("SELECT lease_fence('leader', " + lease.token() + ")");
      }
    }));
  }

  @Test
  void leaderStepsDownWhenItsSuccessorWaits() throws Exception {
    Connection db = closing(connect());
    Lease old = leases.acquire("scheduler", TTL);
    Future<Lease> next = Background.start(() -> leases.acquire("scheduler", TTL));
    Recipes.stepDown(old, db, Lease::check);
    assertTrue(next.get().token() > old.token());
    old.release();
    next.get().release();
  }

  @Test
  void longStatementIsCancelledAtTheLoss() throws Exception {
    sql("CREATE MATERIALIZED VIEW IF NOT EXISTS sales AS SELECT pg_sleep(50)::text WITH NO DATA");
    Future<SQLException> error = Background.start(() -> assertThrows(SQLException.class,
        () -> leases.run("sales", TTL, lease -> Recipes.refresh(lease, closing(connect())))));
    await("SELECT true FROM pg_stat_activity WHERE query ~ '^REFRESH' AND wait_event = 'PgSleep'");
    LeaseTesting.lose(leases, "sales");
    assertEquals("57014", error.get().getSQLState());
    assertTrue(Lost.behind(error.get()).isPresent());
  }
}

package example;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import pg_lease.Lease;
import pg_lease.Leases;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** Leases in Reactor, where requests share threads and so cannot use a Lock. */
public final class ReactiveRecipes {
  private ReactiveRecipes() {
  }

  /** Runs a reactive job on one machine. Without block(), nothing would subscribe to the job. */
  public static boolean runReport(Leases leases, Mono<?> report)
      throws SQLException, InterruptedException {
    return leases.run("report", Duration.ofSeconds(30), _ -> report.block());
  }

  /**
   * Holds the lease of an order until the work completes, fails or is cancelled. Both acquire and
   * close block, so they run outside the event loop.
   */
  public static <T> Mono<T> lockOrder(Leases leases, long id, Function<Lease, Mono<T>> work) {
    return Mono.using(
        () -> leases.acquire("order-" + id, Duration.ofSeconds(30), Duration.ofSeconds(10)),
        work,
        lease -> CompletableFuture.runAsync(lease::close))
        .subscribeOn(Schedulers.boundedElastic());
  }
}

package example;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.time.Period;
import java.time.ZoneId;
import java.util.List;
import java.util.concurrent.locks.Lock;
import javax.sql.DataSource;
import pg_lease.Lease;
import pg_lease.Leases;
import pg_lease.Lost;

/** Common uses of the library, to copy. */
public final class Recipes {
  private Recipes() {
  }

  /** Does some work for an order, in one thread of one process at a time. */
  public static void lockOrder(Leases leases, long id, Runnable work) {
    Lock lock = leases.lock("order-" + id, Duration.ofSeconds(30));
    lock.lock();
    try {
      work.run();
    } finally {
      lock.unlock();
    }
  }

  /** Runs a job once a day, until this thread is interrupted or the Leases object is closed. */
  public static void runDaily(Leases leases, Leases.Work<?> report) throws Exception {
    Leases.Options daily = new Leases.Options(Duration.ofSeconds(30)).oncePer(Period.ofDays(1))
        .zone(ZoneId.of("Europe/Berlin")).start(Duration.ofHours(3)).attempts(5);
    leases.schedule("nightly-report", daily, report);
  }

  /** Writes in a transaction that commits before another process gets the lease, or fails. */
  public static void sendInvoices(Leases leases, DataSource pool) throws Exception {
    leases.run("invoices", Duration.ofSeconds(30), lease -> {
      try (Connection db = pool.getConnection();
          Statement sql = db.createStatement()) {
        db.setAutoCommit(false);
        lease.fence(db);
        sql.execute("UPDATE invoice SET is_sent = true");
        db.commit();
      }
    });
  }

  /** Takes two leases or none, and fences both. */
  public static void transfer(Leases leases, DataSource pool) throws Exception {
    try (Lease both = leases.acquire(List.of("account-17", "account-42"), Duration.ofSeconds(30));
        Connection db = pool.getConnection();
        Statement sql = db.createStatement()) {
      db.setAutoCommit(false);
      both.fence(db);
      sql.execute("UPDATE account SET balance = balance - 10 WHERE id = 17");
      sql.execute("UPDATE account SET balance = balance + 10 WHERE id = 42");
      db.commit();
    }
  }

  /** Leads a group of processes, until an interrupt or an error that is no loss. */
  public static void lead(Leases leases, Leases.Work<?> step) throws Exception {
    while (true) {
      try (Lease lease = leases.acquire("leader", Duration.ofSeconds(10))) {
        while (true) {
          step.run(lease);
          lease.sleep(Duration.ofSeconds(1)); // throws Lost as soon as the lease is lost
        }
      } catch (SQLException | RuntimeException error) {
        Lost.behind(error).orElseThrow(() -> error); // after a loss, queue again
      }
    }
  }

  /** Goes on leading until a successor waits, as a rolling deployment needs. */
  public static void stepDown(Lease lease, Connection db, Leases.Work<?> step) throws Exception {
    while (!lease.handOver(db)) {
      step.run(lease);
      lease.sleep(Duration.ofSeconds(1));
    }
  }

  /** Ends a long statement when the lease is lost. An interrupt would not end it. */
  public static void refresh(Lease lease, Connection db) throws SQLException {
    try (Statement statement = db.createStatement()) {
      lease.onLost(statement::cancel);
      statement.execute("REFRESH MATERIALIZED VIEW sales");
    }
  }
}

import java.lang.management.ManagementFactory;
import java.sql.*;
import java.util.UUID;

// One attempt at the job, with its own owner.
class SendInvoices {
    final String owner = ManagementFactory.getRuntimeMXBean().getName() + ":" + UUID.randomUUID();
    Connection lease; // only for the lease
    volatile long stopAt;

    <T> T ask(Class<T> type, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = lease.prepareStatement("SELECT " + sql)) {
            for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
            ResultSet row = statement.executeQuery();
            row.next();
            return row.getObject(1, type);
        }
    }

    boolean call(String function) throws SQLException {
        return ask(Boolean.class, function, owner);
    }

    void renew() {
        try {
            while (true) {
                Thread.sleep(10_000);
                long sent = System.nanoTime();
                stopAt = call("lease_renew('invoices', ?, '30 s')") ? sent + 25_000_000_000L : sent;
            }
        } catch (SQLException | InterruptedException error) {
            System.err.println(error.getMessage()); // the job stops at stopAt
        }
    }

    public static void main(String[] args) throws Exception {
        new SendInvoices().attempt(args[0]);
    }

    void attempt(String url) throws Exception {
        lease = DriverManager.getConnection(url);
        // After a failover, all processes sleep until the server grants leases again, and then only the first may do the job.
        Timestamp due = ask(Timestamp.class, "now() FROM pg_sleep_until(lease_recovery_end())");
        stopAt = System.nanoTime() + 25_000_000_000L;
        Long turn = ask(Long.class, "CASE WHEN max(expiry) > ? THEN NULL"
            + " WHEN lease_try('invoices', ?, '30 s') THEN coalesce(max(grants), 0) + 1 END"
            + " FROM leases WHERE name = 'invoices'", due, owner);
        if (turn == null) return; // another process does the job
        if (ask(Long.class, "grants FROM leases WHERE name = 'invoices'") > turn) {
            call("lease_release('invoices', ?)");
            return; // another process did the job between the check and the attempt
        }
        Thread renewals = new Thread(this::renew);
        renewals.setDaemon(true);
        renewals.start();
        while (Invoices.sendNext())
            if (System.nanoTime() - stopAt > 0) throw new IllegalStateException("the lease is lost");
        if (!call("lease_release('invoices', ?)")) throw new IllegalStateException("the lease was lost before the end");
    }
}

import java.lang.management.ManagementFactory;
import java.sql.*;
import java.util.UUID;

// One attempt at the job, with its own owner.
class SendInvoices {
    final String owner = ManagementFactory.getRuntimeMXBean().getName() + ":" + UUID.randomUUID();
    Connection lease; // only for the lease
    volatile long stopAt;

    boolean call(String function) throws SQLException {
        try (PreparedStatement statement = lease.prepareStatement("SELECT " + function)) {
            statement.setString(1, owner);
            ResultSet row = statement.executeQuery();
            return row.next() && row.getBoolean(1);
        }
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
        try (Statement statement = lease.createStatement()) {
            statement.execute("SELECT pg_sleep_until(lease_recovery_end())"); // after a failover
        }
        stopAt = System.nanoTime() + 25_000_000_000L;
        if (!call("lease_try('invoices', ?, '30 s')")) return; // another process does the job
        Thread renewals = new Thread(this::renew);
        renewals.setDaemon(true);
        renewals.start();
        while (Invoices.sendNext())
            if (System.nanoTime() - stopAt > 0) throw new IllegalStateException("the lease is lost");
        if (!call("lease_release('invoices', ?)")) throw new IllegalStateException("the lease was lost before the end");
    }
}

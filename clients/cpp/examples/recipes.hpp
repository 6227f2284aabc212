// Ways to use a lease. README.md shows parts of this file, and the tests run all of it.
#pragma once

#include <pg_lease_pqxx.hpp>

using namespace std::chrono_literals;

inline void report_daily(const pg_lease::Leases &leases,
                         const std::function<void(pg_lease::Lease &)> &report) {
    pg_lease::Schedule daily(24h, 5); // up to five attempts
    daily.zone = "Europe/Berlin";
    daily.start = 3h;
    leases.schedule("daily-report", daily, report);
}

// Each transaction commits before another process gets the lease, or it fails.
inline void send_invoices(const pg_lease::Leases &leases, pqxx::connection &db) {
    leases.run("invoices", 30s, [&](pg_lease::Lease &lease) {
        pqxx::work transaction(db);
        pg_lease::fence(lease, transaction);
        transaction.exec("UPDATE invoice SET is_sent = true");
        transaction.commit();
    });
}

// A signal handler sets `stopping`, and calls leases.stop().
inline void lead_group(const pg_lease::Leases &leases, const std::atomic<bool> &stopping,
                       const std::function<void(const pg_lease::Lease &)> &lead) {
    while (!stopping) {
        try {
            const pg_lease::Lease lease = leases.acquire("leader", 10s);
            try {
                for (; !stopping; lease.sleep(1s))
                    lead(lease);
            } catch (const std::exception &) {
                lease.release(); // throws Lost if losing the lease caused this error
                throw;
            }
        } catch (const pg_lease::Lost &lost) {
            std::cerr << lost.what() << '\n'; // another process may lead now
        } catch (const pg_lease::NotAcquired &) {
            break; // a signal handler has called leases.stop()
        }
    }
}

// In a rolling deployment, the old leader steps down only when its successor waits.
inline void step_down(const pg_lease::Leases &leases, PGconn *db, const std::atomic<bool> &stopping,
                      const std::function<void()> &lead) {
    const pg_lease::Lease lease = leases.acquire("leader", 10s);
    while (!(stopping && lease.hand_over(db))) {
        lead();
        lease.sleep(1s);
    }
}

// A thread that waits for a statement cannot call check().
inline void cancel_at_loss(const pg_lease::Lease &lease, PGconn *db) {
    const std::shared_ptr<PGcancel> cancel(PQgetCancel(db), PQfreeCancel);
    lease.on_lost([cancel] {
        char error[256];
        PQcancel(cancel.get(), error, sizeof error);
    });
}

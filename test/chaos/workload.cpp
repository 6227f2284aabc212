#include "workload.hpp"

#include "client.hpp"
#include "text.hpp"

namespace chaos {

namespace {

class Generator {
public:
    Generator(const Config &config, SharedState &shared, const EventWriter &events, int incarnation)
        : config_(config), shared_(shared), is_watcher_(events.client() < config.watchers),
          rng_(config.seed, incarnation), client_(config, events, shared, rng_) {}

    [[noreturn]] void run() {
        for (Phase previous = shared_.phase;;) {
            const Phase phase = shared_.phase;
            // Reconnect occasionally, because an attached lease lasts as long as its session.
            if (client_.lost() || is_watcher_ || phase != previous || rng_.one_in(200))
                client_.connect();
            previous = phase;
            if (is_watcher_)
                client_.watch(random_lease(), 0);
            else if (phase == Phase::chaos || config_.workload == Workload::crash_safe)
                workload_step();
            else
                baseline_step();
        }
    }

private:
    int random_lease() { return static_cast<int>(rng_.between(0, config_.leases - 1)); }
    std::vector<int> random_leases() { return {random_lease(), random_lease(), random_lease()}; }
    // Some TTLs are long, so that not every tenure ends by expiry.
    Usec random_ttl() {
        return rng_.between(config_.min_ttl, config_.max_ttl) * (rng_.one_in(10) ? 5 : 1);
    }
    void think(Usec limit) { sleep_for(rng_.between(0, limit)); }

    Outcome block_or_poll(int lease, Usec ttl, Usec wait) {
        return rng_.one_in(4) ? client_.poll({lease}, ttl, wait)
                              : client_.acquire(lease, ttl, wait);
    }

    // Passes leases from holders to waiters, while other clients' tries are denied.
    void baseline_step() {
        const int lease = random_lease();
        if (rng_.one_in(3)) {
            if (block_or_poll(lease, 3 * second, 2 * second) == Outcome::ok) {
                think(5 * millisecond);
                write_transaction(lease);
                release_and_maybe_retry(lease);
            }
            return;
        }
        for (int i = 0; i < 5; i++) {
            if (client_.try_lease(lease, random_ttl()) == Outcome::ok)
                client_.release(lease, true);
            think(3 * millisecond);
        }
        if (rng_.one_in(10))
            denied_try_transaction(lease);
    }

    // If there is a waiter, sometimes tries to overtake it with a release and a try in one batch.
    void release_and_maybe_retry(int lease) {
        const bool retries = rng_.one_in(3) && client_.read_queue(lease) == Outcome::ok;
        if (!retries || client_.batch({{lease, -1}}, {{lease, random_ttl()}}) == Outcome::ok)
            client_.release(lease, true);
    }

    Outcome try_single_or_batch(int lease, Usec ttl) {
        if (rng_.one_in(2))
            return client_.try_lease(lease, ttl);
        return client_.batch({}, {{random_lease(), ttl}, {lease, ttl}});
    }

    void workload_step() {
        switch (config_.workload) {
        case Workload::mixed:
            mixed_step();
            break;
        case Workload::grant_vs_fence:
            grant_vs_fence(random_lease());
            break;
        case Workload::crash_safe:
            crash_safe_tenure(random_lease());
            break;
        case Workload::long_keep:
            start_long_cooling(random_lease());
            break;
        case Workload::renew:
            renew_repeatedly(random_lease());
        }
        think(5 * millisecond);
    }

    void grant_vs_fence(int lease) {
        if (rng_.one_in(3))
            slow_grant_transaction(lease);
        else
            write_transaction(lease);
    }

    void renew_repeatedly(int lease) {
        bool holds = client_.try_lease(lease, config_.max_ttl) == Outcome::ok;
        for (int renewals = 0; holds && renewals < 500; renewals++)
            holds = client_.renew(lease, config_.max_ttl, true) == Outcome::ok;
    }

    void start_long_cooling(int lease) {
        if (client_.try_lease(lease, config_.max_ttl) == Outcome::ok)
            client_.release_and_keep(lease, 3600 * second);
    }

    void crash_safe_tenure(int lease) {
        const std::vector<int> leases = {lease, rng_.one_in(3) ? random_lease() : lease};
        if (crash_safe_acquire(leases) != Outcome::ok)
            return;
        think(40 * millisecond);
        if (rng_.one_in(25))
            abandon(lease);
        if (client_.renew(lease, config_.recovery_grace, true) == Outcome::ok && rng_.one_in(10))
            write_transaction(lease);
        if (leases[1] != lease)
            client_.release(leases[1], true);
        if (rng_.one_in(10))
            client_.hand_over(lease, config_.recovery_grace);
        client_.release(lease, true);
    }

    Outcome crash_safe_acquire(const std::vector<int> &leases) {
        const Usec wait = rng_.between(0, 200 * millisecond);
        if (leases[0] != leases[1])
            return client_.acquire_all(leases, config_.recovery_grace, wait);
        return rng_.one_in(3) ? client_.batch({}, {{leases[0], config_.recovery_grace}})
                              : client_.acquire(leases[0], config_.recovery_grace, wait);
    }

    // Simulates a holder whose lease is released without its knowledge, by the keeper or a
    // supervisor.
    void abandon(int lease) {
        if (rng_.one_in(2))
            client_.attach(lease);
        else
            client_.release_all();
        client_.connect();
        sleep_for(config_.recovery_grace / 4);
        client_.connect();
    }

    void mixed_step() {
        switch (rng_.between(1, 10)) {
        case 1:
        case 2:
        case 3:
            naive_tenure(random_lease());
            break;
        case 4:
        case 5:
            random_transaction();
            break;
        case 6:
            denied_try_transaction(random_lease());
            break;
        case 7:
            slow_grant_transaction(random_lease());
            break;
        case 8:
            client_.probe_uncontended_lease();
            break;
        default:
            random_operation();
        }
    }

    // Simulates a holder that keeps writing without checking that it still holds the lease.
    void naive_tenure(int lease) {
        const bool acquired = (rng_.one_in(2) ? try_single_or_batch(lease, random_ttl())
                                              : client_.acquire(lease, random_ttl(),
                                                                200 * millisecond)) == Outcome::ok;
        if (!acquired)
            return;
        if (rng_.one_in(8))
            client_.attach(lease);
        for (int writes = static_cast<int>(rng_.between(1, 4)); writes > 0; writes--) {
            if (client_.lost())
                return;
            write_transaction(lease);
            if (rng_.one_in(3))
                client_.renew(lease, random_ttl(), rng_.one_in(2));
            think(10 * millisecond);
        }
        if (rng_.one_in(3)) // let the lease expire
            return;
        if (rng_.one_in(4))
            hand_over(lease);
        if (rng_.one_in(2))
            client_.release(lease, rng_.one_in(2));
        else
            client_.release_and_keep(lease, random_ttl());
    }

    // Renews first, so that the TTL that the successor inherits is known.
    void hand_over(int lease) {
        const Usec ttl = random_ttl();
        if (client_.renew(lease, ttl, true) == Outcome::ok &&
            client_.hand_over(lease, ttl) == Outcome::ok)
            write_transaction(lease);
    }

    void write_transaction(int lease) {
        if (!client_.begin())
            return;
        if (write(lease))
            client_.commit();
        else
            client_.rollback();
    }

    // Must run in a transaction. A pause between the read and the write can make the read stale.
    bool write(int lease) {
        if (client_.token(lease) == 0 || (config_.fenced && client_.fence(lease) != Outcome::ok))
            return false;
        const std::int64_t writes_seen = client_.read_register(lease);
        think(rng_.one_in(10) ? config_.max_ttl : 4 * millisecond);
        return writes_seen >= 0 && client_.write(lease, writes_seen) == Outcome::ok;
    }

    // An uncommitted grant excludes other owners until its transaction ends, regardless of the TTL.
    void slow_grant_transaction(int lease) {
        if (!client_.begin())
            return;
        const bool granted = try_single_or_batch(lease, random_ttl()) == Outcome::ok;
        if (granted)
            think(config_.max_ttl / 2);
        if (granted && (rng_.one_in(2) || write(lease)))
            client_.commit();
        else
            client_.rollback();
    }

    void denied_try_transaction(int lease) {
        if (!client_.begin())
            return;
        if (client_.try_lease(lease, random_ttl()) == Outcome::denied)
            client_.check_for_leaks();
        client_.rollback();
    }

    void random_transaction() {
        if (!client_.begin())
            return;
        bool healthy = true;
        for (int calls = static_cast<int>(rng_.between(1, 4)); calls > 0 && healthy; calls--) {
            if (rng_.one_in(3))
                healthy = client_.savepoint();
            healthy = healthy && (rng_.one_in(3) ? write(random_lease()) : random_operation());
            if (!client_.lost() && (!healthy || rng_.one_in(6)))
                healthy = client_.rollback_to_savepoint() || healthy;
            think(5 * millisecond);
        }
        if (rng_.one_in(5))
            think(config_.max_ttl / 2);
        end_transaction(healthy);
    }

    void end_transaction(bool healthy) {
        if (!healthy || rng_.one_in(6)) {
            client_.rollback();
            return;
        }
        if (!rng_.one_in(5)) {
            client_.commit();
            return;
        }
        if (!client_.prepare())
            return;
        think(config_.min_ttl * 2);
        client_.end_prepared(!rng_.one_in(4));
    }

    // Returns false if the operation failed or its outcome is unknown.
    bool random_operation() {
        const int lease = random_lease();
        switch (rng_.between(1, 20)) {
        case 1:
        case 2:
            return has_result(client_.try_lease(lease, random_ttl()));
        case 3:
            return has_result(client_.try_any(random_leases(), random_ttl()));
        case 4:
        case 5:
            return has_result(block_or_poll(lease, random_ttl(), rng_.between(0, second)));
        case 6:
            return has_result(client_.renew(lease, random_ttl(), rng_.one_in(2)));
        case 7:
            return has_result(client_.renew_all(random_leases(), random_ttl()));
        case 8:
            return has_result(client_.release(lease, rng_.one_in(2)));
        case 9:
            return has_result(client_.release_and_keep(lease, random_ttl()));
        case 10:
            return has_result(client_.watch(lease, rng_.between(0, second / 5)));
        case 11:
            return has_result(client_.attach(lease));
        case 12:
            return client_.detach(lease);
        case 13:
            return has_result(client_.try_all(random_leases(), random_ttl()));
        case 14:
            return has_result(
                rng_.one_in(4)
                    ? client_.poll(random_leases(), random_ttl(), second / 10)
                    : client_.acquire_all(random_leases(), random_ttl(), rng_.between(0, second)));
        case 15:
            return has_result(client_.release_all());
        case 16:
            return client_.check_note(lease) && has_result(client_.set_note(lease));
        case 17:
        case 18:
        case 19:
            return has_result(
                client_.batch({{lease, -1}, {random_lease(), rng_.one_in(2) ? random_ttl() : -1}},
                              {{random_lease(), random_ttl()},
                               {random_lease(), random_ttl()},
                               {random_lease(), random_ttl()}}));
        default:
            return has_result(client_.read_token(lease));
        }
    }

    static bool has_result(Outcome outcome) {
        return outcome == Outcome::ok || outcome == Outcome::denied;
    }

    const Config &config_;
    SharedState &shared_;
    bool is_watcher_;
    Random rng_;
    Client client_;
};

} // namespace

void create_schema(const Config &config) {
    Session session("application_name=chaos");
    // This also drops the previous run's triggers, and anything left by a killed pg_repack.
    session.query_or_throw("DROP EXTENSION IF EXISTS lease, pg_repack CASCADE");
    session.query_or_throw("CREATE EXTENSION lease");
    for (int lease = 0; lease < config.leases; lease++) {
        session.query_or_throw(text("DROP TABLE IF EXISTS register_", lease, ", writes_", lease));
        session.query_or_throw(text("CREATE TABLE register_", lease, " (writes bigint NOT NULL)"));
        session.query_or_throw(text("INSERT INTO register_", lease, " VALUES (0)"));
        session.query_or_throw(text("CREATE TABLE writes_", lease,
                                    " (number bigint, token bigint, "
                                    "contender int, id bigint, before bigint)"));
        if (!config.fenced)
            continue;
        for (const char *table : {"register_", "writes_"})
            session.query_or_throw(
                text("CREATE TRIGGER fenced BEFORE INSERT OR UPDATE OR DELETE ON ", table, lease,
                     " FOR EACH ", lease % 2 == 0 ? "STATEMENT" : "ROW",
                     " EXECUTE FUNCTION lease_fenced('", name_of_lease(lease), "')"));
    }
}

std::vector<Write> read_writes(const Config &config) {
    Session session("application_name=chaos");
    std::vector<Write> writes;
    for (int lease = 0; lease < config.leases; lease++) {
        const Response response = session.query_or_throw(
            text("SELECT number, token, contender, id, before FROM writes_", lease));
        for (const auto &row : response.rows)
            writes.push_back({lease, std::stoll(*row[0]), std::stoll(*row[1]), std::stoi(*row[2]),
                              std::stoll(*row[3]), std::stoll(*row[4])});
    }
    return writes;
}

void run_workload(const Config &config, SharedState &shared, const EventWriter &events,
                  int incarnation) {
    Generator(config, shared, events, incarnation).run();
}

} // namespace chaos

// Nemeses that run maintenance on dist_lock while it is in use: VACUUM, DDL, purges and pg_repack.
#include "nemesis.hpp"

#include "text.hpp"

#include <csignal>
#include <cstdlib>
#include <stdexcept>

#include <sys/wait.h>
#include <unistd.h>

namespace chaos {

namespace {

// A mutex between DDL and pg_repack, which does not support concurrent DDL on its table.
// Invariant: the lock outlasts the sessions that it covers. It is held by a test process, which
// lives until the run ends, rather than by a session, which another nemesis could terminate.
class DdlLock {
public:
    // Throws if the chaos phase ends while it waits.
    explicit DdlLock(NemesisContext &context) : locked_(context.shared.ddl_locked) {
        while (locked_.exchange(true))
            context.delay(0, 20 * millisecond);
    }
    ~DdlLock() { locked_ = false; }
    DdlLock(const DdlLock &) = delete;
    DdlLock &operator=(const DdlLock &) = delete;

private:
    std::atomic<bool> &locked_;
};

std::string path_of_repack() {
    return std::string(std::getenv("BINDIR")) + "/pg_repack";
}

std::string table_filenode() {
    return nemesis_session().query_or_throw("SELECT pg_relation_filenode('dist_lock')").value();
}

// Waits for pg_repack to exit, and kills it after `limit`.
void run_repack(const EventWriter &events, Usec limit) {
    const std::string command =
        text("exec ", path_of_repack(), " --table=dist_lock --wait-timeout=1 >>",
             std::getenv("TMPDIR"), "/pg_repack.log 2>&1");
    const pid_t program =
        spawn(events, [&command] { execl("/bin/sh", "sh", "-c", command.c_str(), nullptr); });
    for (const Usec until = now() + limit; waitpid(program, nullptr, WNOHANG) == 0;) {
        if (now() > until)
            kill(program, SIGKILL);
        sleep_for(5 * millisecond);
    }
}

// Terminates pg_repack's sessions, and drops what it leaves behind after a kill or a server crash:
// a trigger, and a table with a column of type dist_lock, which blocks DDL.
void clean_up_repack() {
    for (;;)
        try {
            Session session = nemesis_session();
            session.query_or_throw("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity "
                                   "WHERE application_name = 'pg_repack'");
            session.query_or_throw("DO $$ BEGIN LOCK TABLE dist_lock; "
                                   "DROP EXTENSION IF EXISTS pg_repack CASCADE; END $$");
            return;
        } catch (const std::runtime_error &) {
            sleep_for(20 * millisecond);
        }
}

} // namespace

void vacuum(NemesisContext &context) {
    static const std::vector<std::string> statements = {"VACUUM dist_lock",
                                                        "VACUUM (FREEZE, TRUNCATE) dist_lock",
                                                        "ANALYZE dist_lock", "CHECKPOINT"};
    context.delay(0, 500 * millisecond);
    Session session = nemesis_session();
    const std::string &statement = context.rng.one_of(statements);
    context.run(session, statement, statement.substr(0, statement.find(" dist_lock")));
}

void run_ddl(NemesisContext &context) {
    static const std::vector<std::string> statements = {
        "VACUUM FULL dist_lock",
        "REINDEX TABLE dist_lock",
        "REINDEX TABLE CONCURRENTLY dist_lock",
        "CLUSTER dist_lock USING dist_lock_pkey",
        "ALTER TABLE dist_lock SET (fillfactor = 90)",
        "ALTER TABLE dist_lock RESET (fillfactor)",
        "ALTER TABLE dist_lock ADD COLUMN IF NOT EXISTS more float8 DEFAULT random()",
        "ALTER TABLE dist_lock DROP COLUMN IF EXISTS more",
        "CREATE INDEX IF NOT EXISTS dist_lock_expiry ON dist_lock (expiry)",
        "DROP INDEX IF EXISTS dist_lock_expiry"};
    context.delay(0, 100 * millisecond);
    const DdlLock lock(context);
    Session session = nemesis_session();
    const std::string &statement = context.rng.one_of(statements);
    context.run(session, statement, statement.substr(0, statement.find(" dist_lock")));
}

// An index on `expiry` prevents HOT updates, so every update moves the row and adds entries to all
// indexes.
void move_rows(NemesisContext &context) {
    context.delay(0, 500 * millisecond);
    Session session = nemesis_session();
    {
        const DdlLock lock(context);
        context.run(session, "CREATE INDEX IF NOT EXISTS dist_lock_moves ON dist_lock (expiry)");
    }
    context.run(session, "VACUUM dist_lock", "vacuumed while rows move");
}

// Purging lets new rows reuse the TIDs of the deleted ones.
void purge(NemesisContext &context) {
    context.delay(0, 200 * millisecond);
    Session session = nemesis_session();
    if (context.rng.one_in(2))
        context.run(session, "SELECT lease_purge('0')", "purged");
    else
        context.run(session, "CALL lease_purge_batches('0')", "purged in batches");
    if (context.rng.one_in(2))
        context.run(session, "VACUUM dist_lock");
}

bool can_repack() {
    return access(path_of_repack().c_str(), X_OK) == 0;
}

void repack(NemesisContext &context) {
    // A failed REINDEX CONCURRENTLY leaves an invalid index. Up to version 1.5.1, pg_repack
    // rewrites the table without rebuilding that index, which makes INSERT fail with XX001.
    constexpr const char *drop_invalid_indexes =
        "DO $$ DECLARE index regclass; BEGIN "
        "FOR index IN SELECT indexrelid FROM pg_index "
        "WHERE indrelid = 'dist_lock'::regclass AND NOT indisvalid "
        "LOOP EXECUTE 'DROP INDEX ' || index; END LOOP; END $$";
    context.delay(0, 2 * second);
    const DdlLock lock(context);
    {
        Session session = nemesis_session();
        if (!context.run(session, drop_invalid_indexes) ||
            !context.run(session, "CREATE EXTENSION IF NOT EXISTS pg_repack"))
            return;
    }
    const std::string old_filenode = table_filenode();
    // Kill every third pg_repack early. Let the others finish, so that clients use the new table.
    static int runs = 0;
    const bool may_finish = ++runs % 3 != 0;
    context.shared.crashes_suspended = may_finish;
    run_repack(context.events, may_finish ? 15 * second : context.between(0, 2 * second));
    context.shared.crashes_suspended = false;
    clean_up_repack();
    context.events.fault(table_filenode() != old_filenode ? "pg_repack" : "pg_repack interrupted");
}

} // namespace chaos

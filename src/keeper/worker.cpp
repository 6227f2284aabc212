#include "keeper/worker.hpp"

#include "locks/gate.hpp"

extern "C" {
#include "catalog/pg_database.h"
#include "postmaster/bgworker.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/pidfile.h"
#include "utils/varlena.h"
}

namespace lease {

namespace {

static_assert(sizeof(KeeperArguments) <= BGW_EXTRALEN);

constexpr int max_starts = 3;
constexpr int slot_timeout_ms = 500; // worth a wait, as parallel workers exit soon

BackgroundWorker keeper_worker(Oid database, const KeeperArguments &arguments) {
    BackgroundWorker worker = {};
    worker.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
    worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
    worker.bgw_restart_time = BGW_NEVER_RESTART;
    worker.bgw_main_arg = ObjectIdGetDatum(database);
    strlcpy(worker.bgw_library_name, "$libdir/lease", sizeof(worker.bgw_library_name));
    strlcpy(worker.bgw_function_name, "lease_keeper_main", sizeof(worker.bgw_function_name));
    strlcpy(worker.bgw_type, "lease keeper", sizeof(worker.bgw_type));
    snprintf(worker.bgw_name, sizeof(worker.bgw_name), "lease keeper of database %s",
             arguments.database[0] != '\0' ? arguments.database : psprintf("%u", database));
    memcpy(worker.bgw_extra, &arguments, sizeof(arguments));
    return worker;
}

BackgroundWorkerHandle *register_keeper(Oid function) {
    const KeeperArguments arguments = {function, "", false};
    BackgroundWorker worker = keeper_worker(MyDatabaseId, arguments);
    worker.bgw_notify_pid = MyProcPid;
    BackgroundWorkerHandle *handle = nullptr;
    for (int waited = 0; !RegisterDynamicBackgroundWorker(&worker, &handle); waited += 10) {
        CHECK_FOR_INTERRUPTS();
        if (waited >= slot_timeout_ms)
            ereport(ERROR, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                            errmsg("could not start the lease keeper"),
                            errdetail("No background worker slot is free. The keeper needs one to "
                                      "renew attached leases."),
                            errhint("Increase \"max_worker_processes\".")));
        pg_usleep(10000);
    }
    return handle;
}

// Waits until some worker, not necessarily ours, holds the keeper lock. Returns false if ours exits
// before that.
bool wait_for_keeper(const LOCKTAG &keeper, BackgroundWorkerHandle *handle) {
    for (;;) {
        CHECK_FOR_INTERRUPTS();
        pid_t pid = 0;
        const BgwHandleStatus status = GetBackgroundWorkerPid(handle, &pid);
        if (is_held_by_session(keeper))
            return true;
        if (status == BGWH_STOPPED || status == BGWH_POSTMASTER_DIED)
            return false;
        pg_usleep(2000);
    }
}

// Retries, in case an administrator terminates the new worker immediately.
void start_keeper(const LOCKTAG &keeper, Oid function) {
    bool exists = is_held_by_session(keeper);
    for (int starts = 0; !exists && starts < max_starts; starts++)
        exists = wait_for_keeper(keeper, register_keeper(function));
    if (!exists)
        ereport(ERROR,
                (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                 errmsg("could not start the lease keeper"),
                 errdetail("The keeper is the background worker that renews attached leases."),
                 errhint("See the server log for the reason.")));
}

// Reads the status from postmaster.pid, like pg_ctl. The working directory of all server processes
// is the data directory.
bool server_is_stopping() {
    FILE *file = AllocateFile("postmaster.pid", "r");
    if (file == nullptr) // the server has stopped
        return true;
    char line[MAXPGPATH] = "";
    int number = 0;
    while (number < LOCK_FILE_LINE_PM_STATUS && fgets(line, sizeof(line), file) != nullptr)
        number++;
    FreeFile(file);
    return number == LOCK_FILE_LINE_PM_STATUS &&
           strncmp(line, PM_STATUS_STOPPING, strlen(PM_STATUS_STOPPING)) == 0;
}

bool connected = false;
emit_log_hook_type next_log_hook = nullptr;

// An emit_log_hook, because a FATAL error during the connection cannot be caught.
void exit_if_database_was_dropped(ErrorData *error) {
    if (!connected && error->elevel == FATAL && error->sqlerrcode == ERRCODE_UNDEFINED_DATABASE)
        proc_exit(0);
    if (next_log_hook != nullptr)
        next_log_hook(error);
}

} // namespace

void ensure_keeper(Oid table, Oid function) {
    const LOCKTAG attach = attach_tag(table);
    const LOCKTAG keeper = keeper_tag(table);
    // This lock keeps the keeper from exiting before our attachment becomes visible to it.
    take_lock(attach, attach_shared);
    if (is_held_by_session(keeper))
        return;
    take_lock(attach, attach_starter);
    start_keeper(keeper, function);
    release_lock(attach, attach_starter);
}

bool start_replacement(Oid function) {
    const KeeperArguments arguments = {function, "", true};
    BackgroundWorker worker = keeper_worker(MyDatabaseId, arguments);
    return RegisterDynamicBackgroundWorker(&worker, nullptr);
}

// DROP DATABASE holds its lock on the database while it waits for other sessions to end.
bool must_exit() {
    LOCKTAG database;
    SET_LOCKTAG_OBJECT(database, InvalidOid, DatabaseRelationId, MyDatabaseId, 0);
    return !try_lock(database, AccessShareLock) || server_is_stopping();
}

void connect_worker(Oid database, const KeeperArguments &arguments) {
    // A name from lease.keeper_databases may be misspelled, so let its errors reach the log.
    if (arguments.database[0] != '\0') {
        BackgroundWorkerInitializeConnection(arguments.database, nullptr, 0);
        return;
    }
    next_log_hook = emit_log_hook;
    emit_log_hook = exit_if_database_was_dropped;
    BackgroundWorkerInitializeConnectionByOid(
        database, InvalidOid, arguments.is_replacement ? BGWORKER_BYPASS_ALLOWCONN : 0);
    connected = true;
}

void register_permanent_keepers(const char *databases) {
    List *names = NIL;
    if (!SplitIdentifierString(pstrdup(databases), ',', &names))
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("invalid list syntax in parameter \"lease.keeper_databases\""),
                 errhint("Separate the database names with commas, and close each double quote.")));
    ListCell *cell = nullptr;
    foreach (cell, names) {
        KeeperArguments arguments = {InvalidOid, "", false};
        strlcpy(arguments.database, (const char *)lfirst(cell), sizeof(arguments.database));
        BackgroundWorker worker = keeper_worker(InvalidOid, arguments);
        worker.bgw_restart_time = 10;
        RegisterBackgroundWorker(&worker);
    }
}

} // namespace lease

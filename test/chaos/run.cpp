#include "run.hpp"

#include "processes.hpp"
#include "server.hpp"
#include "tenures.hpp"
#include "text.hpp"
#include "workload.hpp"

#include <algorithm>
#include <cstdlib>
#include <fstream>

namespace chaos {

namespace {

class Recorder {
public:
    explicit Recorder(Run &run) : run_(run) {
        for (int lease = 0; lease < run.history.leases; lease++)
            last_grants_[lease] = 0;
    }

    void record(const Event &event) {
        History &history = run_.history;
        switch (event.type) {
        case Event::Type::operation:
            upsert(history.operations, operations_, event.operation);
            record_grant(event.operation);
            break;
        case Event::Type::transaction:
            upsert(history.transactions, transactions_, event.transaction);
            break;
        case Event::Type::clock_jump:
            history.clock_jumps.push_back(event.jump);
            break;
        case Event::Type::crash:
            record_crash({event.jump.from, event.jump.to});
            break;
        case Event::Type::fault:
            run_.faults[event.text]++;
            break;
        case Event::Type::unexpected_error:
            history.unexpected_errors.emplace_back(event.text);
            break;
        case Event::Type::leaked_lock:
            history.leaked_locks.emplace_back(event.text);
            break;
        case Event::Type::wasted_xid:
            history.wasted_xids.emplace_back(event.text);
            break;
        case Event::Type::uncontended_denial:
            history.uncontended_denials.push_back({event.jump.from, event.jump.to});
            break;
        }
    }

    bool all_granted_since(Usec time) const {
        return std::all_of(last_grants_.begin(), last_grants_.end(),
                           [time](const auto &grant) { return grant.second >= time; });
    }

private:
    using Index = std::map<std::pair<int, std::int64_t>, std::size_t>;

    template <typename Entry>
    static void upsert(std::vector<Entry> &entries, Index &index, const Entry &entry) {
        const auto [position, inserted] =
            index.try_emplace({entry.contender, entry.id}, entries.size());
        if (inserted)
            entries.push_back(entry);
        else
            entries[position->second] = entry;
    }

    void record_crash(Span when) {
        for (Span &crash : run_.history.crashes)
            if (crash.from == when.from) {
                crash.to = when.to;
                return;
            }
        run_.history.crashes.push_back(when);
    }

    void record_grant(const Operation &operation) {
        if (operation.outcome != Outcome::ok || !is_acquisition(operation.kind))
            return;
        if (operation.transaction == 0)
            last_grants_[operation.lease] = operation.completed;
        if (last_grant_ != 0)
            run_.longest_grant_gap =
                std::max(run_.longest_grant_gap, operation.completed - last_grant_);
        last_grant_ = std::max(last_grant_, operation.completed);
    }

    Run &run_;
    Index operations_;
    Index transactions_;
    Usec last_grant_ = 0;
    std::map<int, Usec> last_grants_; // the last definite grant of each lease
};

SharedState &reset_shared_state() {
    SharedState &shared = *SharedState::map(shared_file());
    shared.phase = Phase::baseline;
    shared.clock_offset = 0;
    shared.last_contender = 0;
    shared.ddl_locked = false;
    shared.crashes_suspended = false;
    return shared;
}

class Runner {
public:
    Runner(const Config &config, Run &run, SharedState &shared)
        : run_(run), shared_(shared), recorder_(run), processes_(config, shared) {}

    void run_baseline(Usec duration) {
        const Usec from = now();
        step_until(from + duration, false);
        run_.history.baseline = {from, now()};
    }

    void run_chaos(Usec duration) {
        shared_.phase = Phase::chaos;
        processes_.start_nemeses();
        step_until(now() + duration, true);
        // Give the nemeses time to record or clean up any fault in progress.
        shared_.phase = Phase::healing;
        step_until(now() + 3 * second, false);
        ClockJump reset{now(), never, 0};
        shared_.clock_offset = 0;
        reset.to = now();
        run_.history.clock_jumps.push_back(reset);
    }

    void run_healing(Usec duration) {
        const Usec from = now();
        while (now() < from + duration && !recorder_.all_granted_since(from))
            step(false);
        run_.history.healing = {from, now()};
    }

    void finish() {
        processes_.kill_clients();
        Event event;
        while (processes_.next_event(event))
            recorder_.record(event);
    }

private:
    void step(bool injecting) {
        Event event;
        if (processes_.next_event(event)) {
            recorder_.record(event);
            if (injecting)
                for (const Event &injected : processes_.inject_faults(event))
                    recorder_.record(injected);
        }
        processes_.resume_due_clients();
    }

    void step_until(Usec until, bool injecting) {
        while (now() < until)
            step(injecting);
    }

    Run &run_;
    SharedState &shared_;
    Recorder recorder_;
    Processes processes_;
};

// Backends can briefly outlive their killed clients.
void wait_for_sessions(Session &session) {
    for (int i = 0; i < 200; i++) {
        const Response response = session.query_or_throw(
            "SELECT (SELECT count(*) FROM pg_stat_activity WHERE application_name = 'client') + "
            "(SELECT count(*) FROM pg_prepared_xacts)");
        if (response.value() == "0")
            return;
        sleep_for(50 * millisecond);
    }
}

void roll_back_prepared(Session &session) {
    for (const auto &row : session.query_or_throw("SELECT gid FROM pg_prepared_xacts").rows)
        session.query_or_throw(text("ROLLBACK PREPARED '", *row[0], "'"));
}

// Counts the takeovers and evictions in the server log, and collects the lines that indicate a bug.
void scan_log(std::streamoff from, Run &run) {
    static const std::vector<std::string> error_patterns = {
        "PANIC:", "TRAP:", "you don't own a lock", " leak", "by signal 6:", "by signal 11:"};
    std::ifstream log(std::getenv("LEASE_LOG"));
    log.seekg(from);
    for (std::string line; std::getline(log, line);) {
        run.takeovers += line.find(" was taken over because ") != std::string::npos ? 1 : 0;
        if (line.find(" because its fence blocks expired lease ") != std::string::npos)
            run.faults["session evicted"]++;
        for (const std::string &pattern : error_patterns)
            if (line.find(pattern) != std::string::npos)
                run.history.unexpected_errors.push_back(line);
    }
}

std::streamoff log_size() {
    std::ifstream log(std::getenv("LEASE_LOG"), std::ios::ate);
    return log.tellg();
}

} // namespace

Run run(const Config &config) {
    const std::streamoff log = log_size();
    SharedState &shared = reset_shared_state();
    crash_server(); // restarts it with the clock library preloaded
    create_schema(config);
    Run run;
    run.history.leases = config.leases;
    run.history.recovery_grace = config.recovery_grace;
    const Usec began = now();
    {
        Runner runner(config, run, shared);
        runner.run_baseline(config.baseline);
        if (config.chaos > 0)
            runner.run_chaos(config.chaos);
        if (config.healing > 0)
            runner.run_healing(config.healing);
        runner.finish();
    }
    Session session("application_name=chaos");
    roll_back_prepared(session);
    wait_for_sessions(session);
    run.history.writes = read_writes(config);
    run.duration = now() - began;
    scan_log(log, run);
    return run;
}

} // namespace chaos

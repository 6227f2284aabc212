// The loop of Leases::schedule().
// Invariant: the server decides when an attempt starts, and decides again under the lease. Once a
// pass has succeeded, no error ends the loop.
#pragma once

#include "runs.hpp"

namespace pg_lease::detail {

// One call of schedule(). Only the caller's thread uses it.
class Scheduler {
public:
    // Runs the job as run() does without a wait.
    using Attempt = std::function<void(const Options &, Run &)>;

    Scheduler(Shared &shared, std::string name, Schedule schedule, Attempt attempt)
        : shared_(shared), name_(std::move(name)), schedule_(std::move(schedule)),
          attempt_(std::move(attempt)) {}

    // Returns after Leases::stop().
    void loop() {
        while (!shared_.stop.is_set()) {
            Duration pause = 0s;
            try {
                pause = pass();
                last_error_.clear();
            } catch (const Error &error) {
                if (!has_succeeded_ && is_permanent(error.sqlstate()))
                    throw;
                pause = on_error(error);
            } catch (const std::exception &error) { // Memory or threads have run out.
                pause = on_error(error);
            }
            wait_for(-1, now() + pause, &shared_.stop);
        }
    }

private:
    static bool is_permanent(const std::string &sqlstate) {
        return Response{Response::Kind::error, "", "", sqlstate}.is_permanent();
    }

    static Options options_of(const Schedule &schedule) {
        Options options(schedule.ttl);
        options.grace = schedule.grace;
        options.log = schedule.log;
        options.once_per = schedule.once_per;
        options.zone = schedule.zone;
        options.start = schedule.start;
        options.attempts = schedule.attempts;
        return options;
    }

    // Runs the job if it is due. Returns the pause before the next pass.
    Duration pass() {
        const Response next = ask_server();
        const std::string &open_key = next.field("open_key");
        open_key_ = open_key.empty() ? std::nullopt : std::make_optional(open_key);
        log_if_changed(last_warning_, next.field("warning"));
        const bool is_due = next.field("due") == "t";
        if (is_due && !run_job(next.field("key")))
            return next_backoff();
        has_succeeded_ = true;
        backoff_ = schedule_backoff;
        return is_due ? 0s : read_seconds(next.field("seconds"));
    }

    Response ask_server() {
        Request request(Use::call, timeouts_, never, &shared_.stop);
        request.allow_slow_connect();
        const auto ask = [&](Session &session) {
            if (Response refusal = session.require(/*is_run=*/true, request); !refusal.is_ok())
                return refusal;
            return session.query(sql::schedule_next,
                                 {name_, interval(schedule_.once_per), schedule_.zone,
                                  interval(schedule_.start.value_or(0s)),
                                  std::to_string(schedule_.attempts),
                                  interval_or_null(schedule_.retry_after),
                                  interval_or_null(schedule_.within), open_key_},
                                 now() + request.timeout, request.interrupt);
        };
        const Response response = shared_.components().connections.with_session(request, ask);
        if (response.sqlstate == "42883")
            throw Error("schedule needs lease 1.12 or later: run ALTER EXTENSION lease UPDATE, or "
                        "the current lease-hosted-plain.sql",
                        "42704");
        return response.or_throw();
    }

    // Returns whether the attempt has started. Only errors from before its start are thrown.
    bool run_job(const std::string &key) {
        Components &components = shared_.components();
        const InProgress::Entry awaited_by_close(components.scheduled_attempts);
        Run run(components, name_, options_);
        run.key = key;
        run.schedule = &schedule_;
        const auto log_failure = [&](const std::string &reason) {
            log("attempt " + std::to_string(run.number) + " of key \"" + key + "\" of " + title_ +
                " has failed: " + reason);
        };
        try {
            attempt_(options_, run);
        } catch (const std::exception &error) {
            if (run.number == 0)
                throw;
            log_failure(error.what());
        } catch (...) {
            // pthread_cancel() unwinds the stack without a C++ exception, and must not be caught.
            if (run.number == 0 || !std::current_exception())
                throw;
            log_failure("unknown exception");
        }
        return run.number > 0;
    }

    // Returns the pause before the next pass. An error after stop() only shows the interruption.
    Duration on_error(const std::exception &error) {
        if (!shared_.stop.is_set())
            log_if_changed(last_error_,
                           "could not schedule " + title_ + ", retrying: " + error.what());
        return next_backoff();
    }

    Duration next_backoff() {
        return std::exchange(backoff_, std::min(2 * backoff_, max_schedule_backoff));
    }

    void log_if_changed(std::string &last, const std::string &line) {
        if (std::exchange(last, line) != line && !line.empty())
            log(line);
    }

    // This thread holds no lease here, so it may wait for the log.
    void log(const std::string &line) {
        log_.add(line, line);
        log_.write(never);
    }

    Shared &shared_;
    const std::string name_;
    const Schedule schedule_;
    const Attempt attempt_;
    const std::string title_ = title_of({name_});
    const Options options_ = options_of(schedule_);
    const Timeouts timeouts_{options_};
    Log log_{schedule_.log};
    std::optional<std::string> open_key_; // The server gets it back in the next pass.
    std::string last_warning_;
    std::string last_error_;
    Duration backoff_ = schedule_backoff;
    bool has_succeeded_ = false; // A pass has started the job, or found that it is not due.
};

} // namespace pg_lease::detail

// Records a work that is done once for a key or period.
// Invariant: each statement can be repeated after a lost answer.
#pragma once

#include "fence.hpp"
#include "parts.hpp"

namespace pg_lease::detail {

class Run {
public:
    // Returns whether the options ask for a run. Throws if they contradict each other.
    static bool is_wanted(const Options &options) {
        if (options.once && options.once_per)
            throw Error("once and once_per exclude each other", "22023");
        if ((options.zone || options.start) && !options.once_per)
            throw Error("zone and start need once_per", "22023");
        if (options.attempts != 1 && !options.once && !options.once_per)
            throw Error("attempts needs once or once_per", "22023");
        return options.once || options.once_per;
    }

    Run(Shared &shared, const Names &names, const Options &options)
        : shared_(shared), options_(options), times_(options) {
        if (names.all().size() != 1)
            throw Error("a run needs a single lease", "22023");
        name_ = *names.all().begin();
    }

    std::string key;

    // Fixes the key. Outlasts an outage until the end of the wait.
    bool is_due(Instant until) {
        Answer answer = {Answer::Kind::result, options_.once.value_or(""), "", ""};
        if (options_.once_per)
            answer = insist("SELECT @.lease_period($1, $2, $3)",
                            {interval(*options_.once_per), options_.zone,
                             interval(options_.start.value_or(0s))},
                            until, &shared_.stop);
        key = answer.value;
        if (answer.is_result())
            answer = insist("SELECT @.lease_run_due($1, $2, $3)",
                            {name_, key, std::to_string(options_.attempts)}, until, &shared_.stop);
        if (answer.sqlstate == "42883")
            throw Error("runs need version 1.2 of lease in the database", "0A000");
        return !shared_.stop.is_given() && answer.or_throw().is_true();
    }

    // Returns the number of the attempt, or 0 if the key is no longer due.
    int start(Tenure &tenure) {
        const Answer answer = checked(
            tenure, insist("SELECT @.lease_run_start($1, $2, $3, $4)",
                           {name_, tenure.claim.owner, key, std::to_string(options_.attempts)},
                           tenure.deadline(), nullptr));
        return answer.value.empty() ? 0 : std::stoi(answer.value);
    }

    // Records a success, or the error. 55000 means that the run is finished already.
    // After the work's own finish(), a transaction that is still open decides.
    void finish(Tenure &tenure, const std::optional<std::string> &error, bool is_by_work) {
        if (tenure.is_lost() || (is_by_work && !error))
            return;
        const std::string sql = "SELECT @.lease_run_finish($1, $2, $3, $4)";
        const auto record = [&](const std::optional<std::string> &detail) {
            return insist(is_by_work ? without_waiting(sql) : sql,
                          {name_, tenure.claim.token, error ? "f" : "t", detail},
                          error ? now() : tenure.deadline(), nullptr);
        };
        Answer answer = record(error);
        if (error && answer.has_sqlstate({"22"})) { // the text is not valid in the encoding
            std::string plain = *error;
            std::replace_if(
                plain.begin(), plain.end(), [](unsigned char byte) { return byte > 127; }, '?');
            answer = record(plain);
        }
        if (answer.is_result() || answer.sqlstate == "55000" ||
            (is_by_work && answer.sqlstate == "55P03"))
            return;
        if (!error)
            checked(tenure, answer);
        tenure.say("could not record the failed run of " + tenure.claim.title + ": " +
                   answer.message);
    }

private:
    Answer insist(const std::string &sql, const Values &values, Instant until,
                  const Signal *interrupt) {
        for (Outage outage(200ms, 30s);;) {
            Answer answer =
                shared_.parts().calls.ask(sql, values, times_, now() + times_.call_limit());
            const Duration pause = outage.add();
            if (answer.is_result() || answer.is_final() ||
                answer.has_sqlstate({"LEASE", "55000"}) || (pause > 0s && now() >= until))
                return answer;
            wait_for(-1, std::min(until, now() + pause), interrupt);
            if (interrupt != nullptr && interrupt->is_given())
                return answer;
        }
    }

    Shared &shared_;
    const Options &options_;
    const Times times_;
    std::string name_;
};

} // namespace pg_lease::detail

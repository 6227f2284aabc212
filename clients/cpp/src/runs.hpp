// Records a work that is done once for a key or period.
// Invariant: each statement can be repeated after a lost answer. While the table of runs is locked,
// a connection stays free for other calls, and the renewer's session waits for no lock.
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

    Run(Parts &parts, const Names &names, const Options &options)
        : key(options.once), parts_(parts), attempts_(std::to_string(options.attempts)),
          zone_(options.zone), start_(interval(options.start.value_or(0s))) {
        if (names.all().size() != 1)
            throw Error("a run needs a single lease", "22023");
        if (options.once_per)
            every_ = interval(*options.once_per);
    }

    std::optional<std::string> key;

    // Fixes the key. The answer is true if the key is due.
    Answer check(const Claim &claim, const Demand &demand) {
        Answer answer = parts_.connections.with(demand, [&](Session &session) {
            const auto send = [&](const char *sql, const Values &values) {
                return session.ask(sql, values, now() + demand.patience, demand.interrupt);
            };
            if (session.server->has_periods)
                return send(run_statements.check,
                            {claim.name, every_, zone_, start_, attempts_, key});
            if (every_)
                return send(run_statements.period_is_due,
                            {claim.name, every_, zone_, start_, attempts_});
            return send(run_statements.key_is_due, {claim.name, key, attempts_});
        });
        if (answer.sqlstate == "42883")
            throw Error("runs need version 1.2 of lease in the database", "0A000");
        if (!answer.is_result())
            return answer;
        key = answer.cells.at(1);
        if (const std::string &warning = answer.cells.at(2); !warning.empty())
            parts_.events.say(claim.log, warning, warning);
        overlap_ = answer.cells.at(3);
        return answer;
    }

    // Returns the number of the attempt, or 0 if the key is no longer due. Tries for one ttl.
    int start(Tenure &tenure) {
        const Claim &claim = tenure.claim;
        const auto talk = [&](Session &session) {
            if (!session.server->has_periods)
                return ask(session, tenure, run_statements.start,
                           {claim.name, claim.owner, key, attempts_});
            return ask(session, tenure, run_statements.start_per,
                       {claim.name, claim.owner, every_, zone_, start_, attempts_, key});
        };
        const Instant last = after(claim.times.ttl);
        const auto until = [&] {
            return tenure.is_lost() ? now() : std::min(last, tenure.deadline());
        };
        const Answer answer = persist(tenure, talk, until);
        checked(tenure, answer, about_role(claim, answer));
        if (answer.value.empty())
            return 0;
        if (!overlap_.empty())
            parts_.events.note(claim.log, overlap_, overlap_);
        return std::stoi(answer.value);
    }

    // Records the success as long as the lease lasts, at most for an hour, or throws. Returns false
    // after a loss. A work that was told to stop may have left out a part, so its end is no
    // success.
    bool succeed(Tenure &tenure) {
        const Uninterrupted or_the_work_would_run_again;
        if (tenure.is_lost() || !tenure.end_work())
            return false;
        const auto talk = [&](Session &session) {
            Answer answer = ask(session, tenure, run_statements.finish,
                                {tenure.claim.name, tenure.claim.token, "t", std::nullopt});
            // A statement whose answer was lost may have recorded it. But these errors have other
            // causes, too. After LEASE, the table may be locked.
            if (answer.sqlstate == "55000" ||
                (answer.sqlstate == "LEASE" && !session.is_for_renewals))
                if (Answer state = ask_state(session, tenure);
                    !state.is_result() || state.value == "succeeded")
                    return state;
            return answer;
        };
        const Instant last = after(record_timeout);
        const Answer answer =
            persist(tenure, talk, [&] { return std::min(last, tenure.expiry()); });
        if (answer.is_result())
            return true;
        const std::string why = "its success could not be recorded: " + answer.message +
                                about_role(tenure.claim, answer);
        if (answer.sqlstate != "LEASE" && now() < tenure.expiry())
            throw Error("the work of " + tenure.claim.title + " is done, but " + why,
                        answer.sqlstate);
        tenure.note_late_loss(why);
        return false;
    }

    // Records the failure, or returns its detail if a lock prevents that for now. 55000 means that
    // the run is finished already. After the work's own finish(), a transaction that is still open
    // decides.
    std::optional<std::string> fail(Tenure &tenure, std::string detail, bool is_finished_by_work) {
        if (tenure.is_lost())
            return std::nullopt;
        longest_statement_ = failure_record_timeout;
        const auto talk = [&](Session &session) {
            may_wait_ = may_wait_ && !is_finished_by_work;
            return ask(session, tenure, run_statements.finish,
                       {tenure.claim.name, tenure.claim.token, "f", detail});
        };
        Answer answer = persist(tenure, talk, now);
        if (answer.has_sqlstate({"22"})) { // the text is not valid in the encoding
            std::replace_if(
                detail.begin(), detail.end(), [](unsigned char byte) { return byte > 127; }, '?');
            answer = persist(tenure, talk, now);
        }
        if (answer.sqlstate == "55P03" && !is_finished_by_work) {
            note_retry(tenure.claim, answer);
            return detail;
        }
        if (!answer.is_result() && !answer.has_sqlstate({"55000", "55P03"}))
            parts_.events.note(tenure.claim.log, "failure",
                               "could not record the failed run of " + tenure.claim.title + ": " +
                                   answer.message);
        return std::nullopt;
    }

    // The work may have rolled its finish() back, or handed the lease over. Call this after the
    // release, which shows that the work's transaction has ended.
    void warn_without_success(const Tenure &tenure, Log log) {
        const Answer state =
            parts_.connections.with(Demand(tenure.claim.times, after(query_timeout)),
                                    [&](Session &session) { return ask_state(session, tenure); });
        if (state.value == "lost")
            log.note("lost", "the run of " + tenure.claim.title +
                                 " has not succeeded: the work has rolled finish() back, or handed "
                                 "the lease over");
        log.write();
    }

private:
    static std::string about_role(const Claim &claim, const Answer &answer) {
        return answer.server ? claim.about_role(answer.server->role) : "";
    }

    Answer ask(Session &session, const Tenure &tenure, const std::string &sql,
               const Values &values) const {
        const Duration timeout = std::min(longest_statement_, tenure.claim.times.attempt_timeout());
        return session.ask(may_wait_ && !session.is_for_renewals ? sql : without_waiting(sql),
                           values, now() + timeout);
    }

    void note_retry(const Claim &claim, const Answer &answer) {
        parts_.events.note(claim.log, "record",
                           "could not record the run of " + claim.title +
                               ", retrying: " + answer.message);
    }

    Answer ask_state(Session &session, const Tenure &tenure) const {
        return session.ask(run_statements.state, {tenure.claim.name, key, tenure.claim.token},
                           now() + tenure.claim.times.attempt_timeout());
    }

    // Only a first try may wait for a lock. So the usual run needs no set_config, and a locked
    // table collects no waiting sessions.
    Answer try_once(const Tenure &tenure, const Connections::Talk &talk, bool is_first) {
        std::optional<Queue::Turn> turn;
        may_wait_ = is_first && turn.emplace(parts_.records).comes(now() + slot_timeout, nullptr);
        if (!may_wait_)
            turn.reset();
        Demand demand(tenure.claim.times, never);
        demand.use = Demand::Use::holder;
        return parts_.connections.with(demand, talk);
    }

    // Repeats a statement at least once, and through an outage or a lock until that time or
    // close(). Other errors of the server are accepted after one ttl.
    Answer persist(const Tenure &tenure, const Connections::Talk &talk,
                   const std::function<Instant()> &until) {
        const Claim &claim = tenure.claim;
        Outage outage(200ms, claim.times.ttl / 10);
        Instant errors_until = never;
        for (int tries = 1;; tries++) {
            Answer answer = try_once(tenure, talk, tries == 1);
            if (answer.is_result() || answer.is_final() || answer.has_sqlstate({"LEASE", "55000"}))
                return answer;
            const bool is_error =
                answer.kind == Answer::Kind::refusal && !answer.has_sqlstate({"55P03", "57014"});
            errors_until = is_error ? std::min(errors_until, after(claim.times.ttl)) : never;
            const Instant last = std::min(until(), errors_until);
            if (tries > 1 && (now() >= last || parts_.closing.is_given()))
                return answer;
            if (tries == 2)
                note_retry(claim, answer);
            wait_for(-1, std::min(last, now() + outage.add()), &parts_.closing);
        }
    }

    Parts &parts_;
    const std::string attempts_;
    std::optional<std::string> every_;
    const std::optional<std::string> zone_;
    const std::string start_;
    std::string overlap_;   // tells of a success in a period that overlaps this one
    bool may_wait_ = false; // for a lock, in this try
    Duration longest_statement_ = never;
};

} // namespace pg_lease::detail

// Renews all leases of a Leases object in batches, over one connection.
// Invariant: renewals go on after a loss by the clock. So a work that is slow to stop keeps other
// owners out.
#pragma once

#include "clock.hpp"
#include "connections.hpp"

namespace pg_lease::detail {

class Renewer : NonCopyable {
public:
    Renewer(Connections &connections, Clock &clock, Events &events)
        : connections_(connections), clock_(clock), events_(events) {}
    ~Renewer() { interrupt_.give(); }

    void add(const Tenure &tenure) {
        // A request that is on its way may have the patience of a longer ttl.
        if (tenure.claim.times.ttl < shortest_ttl_.load())
            interrupt_.hurry(now() +
                             std::max(tenure.claim.times.renewal_timeout(), slowness_.load()));
        timer_.plan(tenure.renew_at);
    }
    void wake() { timer_.plan(now()); }

private:
    // Renews what is due. Returns when to go on.
    Instant renew() {
        shortest_ttl_ = never;
        interrupt_.relax();
        Tenures all = clock_.tenures();
        all.erase(std::remove_if(all.begin(), all.end(),
                                 [](const auto &each) { return each->is_over.load(); }),
                  all.end());
        if (all.empty()) {
            outage_.end();
            return never;
        }
        const Times times =
            (*std::min_element(all.begin(), all.end(), [](const auto &a, const auto &b) {
                return a->claim.times.ttl < b->claim.times.ttl;
            }))->claim.times;
        shortest_ttl_ = times.ttl;
        for (const Tenures &batch : batches(all)) {
            const Demand demand = demand_for(all, times);
            const Instant began = now();
            const Answer answer = connections_.with(
                demand, [&](Session &session) { return send(session, batch, demand.patience); });
            slowness_ = 2 * (now() - began);
            if (!answer.is_result())
                return report(answer, times);
            outage_.end();
            if (interrupt_.limit() != never)
                return now();
        }
        Instant next = never;
        for (const auto &tenure : all)
            next = std::min(next, tenure->renew_at.load());
        return next;
    }

    // A silent connection is given up in time for the shortest lease. But the server may only be
    // slow, and that must not cost the longer leases.
    Demand demand_for(const Tenures &all, const Times &shortest) const {
        Instant last = 0s;
        for (const auto &tenure : all)
            last = std::max(last, tenure->expiry());
        Demand demand(shortest, never, &interrupt_);
        demand.use = Demand::Use::renewal;
        demand.patience =
            std::max(shortest.renewal_timeout(), std::min(slowness_.load(), last - now()));
        demand.host_timeout = renewal_connect_timeout(demand.patience);
        return demand;
    }

    // Returns when to try again.
    Instant report(const Answer &failure, const Times &times) {
        const Tenures all = clock_.tenures();
        for (const auto &tenure : all)
            tenure->note_trouble(failure.message);
        if (!all.empty() && outage_.is_news())
            events_.note(all[0]->claim.log, "renewal",
                         "could not renew " + all[0]->claim.title +
                             (all.size() > 1 ? " and others" : "") +
                             ", retrying: " + failure.message);
        return now() + std::min(outage_.add(), std::max<Duration>(times.ttl / 10, 200ms));
    }

    // The earliest deadline comes first, and leases whose rows were locked come last.
    static std::vector<Tenures> batches(const Tenures &all) {
        std::multimap<std::pair<bool, Instant>, std::shared_ptr<Tenure>> due;
        const Instant time = now();
        for (const auto &tenure : all) {
            const Times &times = tenure->claim.times;
            const Instant renew_at = tenure->renew_at;
            const bool was_locked =
                renew_at != tenure->expiry() - times.ttl + times.renewal_interval();
            if (renew_at <= time + times.ttl / 12)
                due.insert({{was_locked, tenure->deadline()}, tenure});
        }
        std::vector<Tenures> result;
        for (const auto &each : due) {
            if (result.empty() || result.back().size() == 250)
                result.emplace_back();
            result.back().push_back(each.second);
        }
        return result;
    }

    Answer send(Session &session, const Tenures &batch, Duration patience) {
        if (!session.server->has_nowait || now() < is_old_until_)
            return send_singly(session, batch, patience);
        std::vector<std::string> names;
        std::vector<std::string> owners;
        std::vector<std::string> ttls;
        std::vector<std::string> tokens;
        for (const auto &tenure : batch)
            for (const auto &[name, token] : tenure->claim.tokens()) {
                names.push_back(name);
                owners.push_back(tenure->claim.owner);
                ttls.push_back(interval(tenure->claim.times.ttl));
                tokens.push_back(std::to_string(token));
            }
        const Instant sent = now();
        Answer answer =
            session.ask(renew_each_statement,
                        {array_of(names), array_of(owners), array_of(ttls), array_of(tokens)},
                        sent + patience, &interrupt_);
        // Behind a pooler, a session can still have the server's library from before an update.
        if (answer.sqlstate == "42883")
            is_old_until_ = now() + old_server_window;
        if (!answer.is_result())
            return answer;
        std::size_t next = 0;
        for (const auto &tenure : batch) {
            std::set<std::string> verdicts;
            for (std::size_t i = 0; i < tenure->claim.names.size(); i++)
                verdicts.insert(answer.cells.at(next++));
            apply(*tenure, verdicts, sent, session);
        }
        return answer;
    }

    Answer send_singly(Session &session, const Tenures &batch, Duration patience) const {
        for (const auto &tenure : batch) {
            const Claim &claim = tenure->claim;
            const Instant sent = now();
            Answer answer =
                session.ask(for_old_server(claim.statements->renew),
                            claim.for_renewal(claim.times.ttl), sent + patience, &interrupt_);
            if (!answer.is_result() && !answer.has_sqlstate({"55P03", "22"}))
                return answer;
            apply(*tenure, {answer.value}, sent, session);
        }
        return {};
    }

    // Of several leases, the others are kept until the work ends.
    static void apply(Tenure &tenure, const std::set<std::string> &verdicts, Instant sent,
                      const Session &session) {
        if (verdicts.count("f") > 0)
            tenure.note_refusal(session.server->role);
        if (verdicts.count("") > 0) {
            tenure.note_trouble("its row is locked, or the server refuses its ttl");
            tenure.renew_at = now() + 200ms;
            return;
        }
        if (verdicts.count("t") > 0)
            tenure.note_renewal(sent);
        tenure.renew_at = sent + tenure.claim.times.renewal_interval();
    }

    Connections &connections_;
    Clock &clock_;
    Events &events_;
    Outage outage_{200ms, 30s};
    Instant is_old_until_ = 0s;
    std::atomic<Duration> shortest_ttl_{never}; // in the last round
    std::atomic<Duration> slowness_{0s}; // twice what the last renewal took, or waited in vain
    Signal interrupt_;
    Timer timer_{[this] { return renew(); }};
};

} // namespace pg_lease::detail

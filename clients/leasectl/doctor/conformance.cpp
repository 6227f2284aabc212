#include "leasectl/doctor/conformance.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/reader.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/doctor/promises.hpp"
#include "leasectl/doctor/server_clock.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr std::size_t session_count = 8;
constexpr const char *duration = "about 5 seconds";

Row row_for(const char *name, const std::string &promise, const std::string &violation) {
    if (violation.empty())
        return {name, "ok", promise};
    return {name, "broken", promise + ": " + violation};
}

class Conformance {
public:
    Conformance(ConnectionOptions &options, Client &client, unsigned seed)
        : options_(options), client_(client), random_(seed), prefix_("doctor " + unique_owner()) {}
    ~Conformance() { clean_up(); }
    Conformance(const Conformance &) = delete;
    Conformance &operator=(const Conformance &) = delete;

    std::vector<Row> run();

private:
    std::string find_violation(const Promise &promise);
    void read_clock();
    void clean_up();

    ConnectionOptions &options_;
    Client &client_;
    Signals signals_;
    std::mt19937 random_;
    std::string prefix_; // starts the name of every test lease
    std::vector<std::string> leases_;
    std::optional<SessionGroup> group_;
    ServerClock clock_;
    std::string clock_violation_;
};

std::vector<Row> Conformance::run() {
    std::vector<Row> results;
    for (const Promise &promise : promises) {
        if (promise.function != nullptr && !client_.session().has(promise.function))
            results.push_back({promise.name, "skipped",
                               std::string("the database has no function ") + promise.function});
        else
            results.push_back(row_for(promise.name, promise.text, find_violation(promise)));
    }
    results.push_back(row_for("clock", "the server's clock does not jump", clock_violation_));
    return results;
}

// Returns an empty string if the promise holds.
std::string Conformance::find_violation(const Promise &promise) {
    if (!group_)
        group_.emplace(options_, signals_, session_count);
    Trial trial(*group_, random_, prefix_ + " " + promise.name);
    for (const std::string &lease : trial.leases())
        leases_.push_back(lease);
    try {
        read_clock();
        (trial.*promise.verify)();
        read_clock();
        return "";
    } catch (const Violation &violation) {
        group_.reset(); // some sessions may still wait, or be in a transaction
        return violation.what();
    }
}

void Conformance::read_clock() {
    try {
        clock_.read(*group_);
    } catch (const Violation &violation) {
        clock_violation_ = violation.what();
    }
}

void Conformance::clean_up() {
    group_.reset();
    if (leases_.empty())
        return;
    std::vector<std::string> owners;
    for (std::size_t i = 0; i < session_count; i++)
        owners.push_back(Trial::owner(i));
    const std::vector<Value> all = {array_literal(leases_), array_literal(owners)};
    try {
        client_.query(sql::trial_release_all, all, boot_now() + response_timeout);
        client_.query(sql::trial_delete, {all[0]}, boot_now() + response_timeout);
    } catch (const std::exception &error) {
        say("could not delete the test leases whose names begin with " + quoted(prefix_) + ": " +
            error.what() + "; leasectl purge can delete them later");
    }
}

} // namespace

std::vector<Row> check_promises(ConnectionOptions &options, Client &client, unsigned seed) {
    // Behind a table lock, every test would time out and report its guarantee as broken.
    Reader(client).exec_or_give_up({"SELECT FROM @.leases LIMIT 0", {}});
    if (const std::optional<std::string> period = find_recovery_period(client.session()))
        throw Failure(exit_unavailable, *period);
    say("testing the guarantees with " + std::to_string(session_count) + " sessions and --seed " +
        std::to_string(seed) + ", which takes " + duration);
    return Conformance(options, client, seed).run();
}

} // namespace leasectl

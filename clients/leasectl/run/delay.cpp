#include "leasectl/run/delay.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <utility>

namespace leasectl {

namespace {

// Counts acquisitions and releases. Every tenure ends in a release, unless it is taken over.
long long count_events(const Record &usage) {
    const long long acquisitions = std::stoll(usage["grants"].value_or("0"));
    const long long releases = acquisitions - std::stoll(usage["takeovers"].value_or("0")) -
                               (usage["is_unreleased"] == "t" ? 1 : 0);
    return acquisitions + releases;
}

// Returns true if the last tenure to end was this run's own. It has then expired before the command
// could start, for example because an outage followed the grant.
bool follows_own_tenure(const Record &usage, const RunOptions &options) {
    return !options.owner_is_shared && usage["last_owner"] == options.owner;
}

} // namespace

std::optional<Usec> read_recovery_end(const Response &response) {
    const Record &row = response.rows[0];
    return row.has("recovery") && row["recovery"]
               ? std::optional(boot_now() + read_seconds(*row["recovery"]))
               : std::nullopt;
}

std::string describe_recovery(Usec end) {
    const Usec seconds = std::max<Usec>((end - boot_now() + second - 1) / second, 1);
    return "the server grants no leases for another " + std::to_string(seconds) +
           " s, because it is recovering from a failover or crash";
}

Delay::Delay(const RunOptions &options, const Session &session, Requests &requests, Query query)
    : options_(options), session_(session), requests_(requests), query_(std::move(query)) {}

void Delay::sleep(Usec recovery_end, Usec start_by) {
    if (!has_begun()) {
        say("lease " + quoted(options_.name) + " is delayed: " + describe_recovery(recovery_end));
        // The server read its clock before the refusal, so a freeze of this machine cannot shift
        // it.
        due_at_server_ = session_.opened_at();
    }
    requests_.disconnect_until(
        std::min({recovery_end, start_by, boot_now() + delay_check_interval}));
    expect_attempt(recovery_end);
}

bool Delay::await_turn(const std::string &key) {
    if (!has_begun() ||
        !query_({sql::awaits_turn,
                 {options_.name, key, array_literal(options_.names), due_at_server_}})
             .is_true())
        return false;
    requests_.pause_until(boot_now() + turn_poll_interval);
    expect_attempt(boot_now());
    return true;
}

// The next attempt does not wait for the lease, but it does wait out an outage.
void Delay::expect_attempt(Usec recovery_end) {
    const Usec now = boot_now();
    requests_.set_wait_end(now);
    requests_.extend_retries(std::max(recovery_end, now) + delay_outage_timeout);
}

bool Delay::was_used_before_attempt() {
    const std::optional<Record> usage = read_usage();
    events_ = usage ? count_events(*usage) : 0;
    return usage && (*usage)["is_used"] == "t" && !follows_own_tenure(*usage, options_);
}

bool Delay::was_used_before_grant() {
    const std::optional<Record> usage = read_usage();
    return usage && count_events(*usage) > events_ + (follows_own_tenure(*usage, options_) ? 2 : 1);
}

// Returns nothing if the run needs no such check, or if the lease has never been acquired.
std::optional<Record> Delay::read_usage() {
    if (!has_begun() || options_.once)
        return std::nullopt;
    const Response response = query_({sql::usage, {options_.name, due_at_server_}});
    return response.rows.empty() ? std::nullopt : std::optional(response.rows[0]);
}

} // namespace leasectl

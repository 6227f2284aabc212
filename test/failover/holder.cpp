// holder SEED TTL: takes leases for up to TTL seconds, works while it holds them, and prints when
// it worked. It connects as the environment tells libpq, and again after each failure.
// Invariant: the holder relies only on responses that it got. Each one allows work until the ttl
// has passed since the call began. It never uses a tenure again that it has tried to give up.
#include "../chaos/config.hpp"
#include "../chaos/events.hpp"
#include "../chaos/server.hpp"
#include "../chaos/text.hpp"

#include <iostream>
#include <utility>

#include <unistd.h>

namespace {

using namespace chaos;

constexpr int leases = 12;
constexpr Usec margin = 5 * millisecond; // for clocks that run at different rates
constexpr const char *read_only = "25006";
constexpr const char *no_keeper = "53400"; // a server that shuts down starts none

// The clock of the work. It cannot be set.
Usec steady_now() {
    timespec time = {};
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * second + time.tv_nsec / 1000;
}

// A durable commit also saves all earlier ones. So calls with such a commit come in bursts, and a
// crash in between has something to lose.
bool may_commit_durably() {
    return steady_now() % (2 * second) < 400 * millisecond;
}

std::optional<std::string> value_of(const Response &response) {
    return response.ok() && !response.rows.empty() ? response.rows[0][0] : std::nullopt;
}

class Holder {
public:
    Holder(std::uint64_t seed, Usec longest_ttl) : rng_(seed, 0), longest_ttl_(longest_ttl) {}

    [[noreturn]] void live() {
        for (;;) {
            if (take())
                hold();
            else
                sleep_for(40 * millisecond);
        }
    }

private:
    // Takes one lease or two.
    bool take() {
        const std::int64_t first = rng_.between(1, leases);
        if (!given_up_.empty() || rng_.one_in(6))
            return take_in_batch(first);
        const bool waits = rng_.one_in(3);
        const char *sql = waits
                              ? "CALL lease_acquire($1, $2, $3::interval, '0.5 s', NULL)"
                              : "SELECT lease_token($1, $2) WHERE lease_try($1, $2, $3::interval)";
        names_ = {text("lease ", first)};
        if (rng_.one_in(4)) {
            names_.push_back(text("lease ", first % leases + 1));
            sql = waits ? "CALL lease_acquire_all($1, $2, $3::interval, '0.5 s', NULL)"
                        : "SELECT lease_try_all($1, $2, $3::interval)";
        }
        const bool is_single = names_.size() == 1;
        const bool polls = waits && rng_.one_in(2);
        if (polls)
            sql = is_single ? "SELECT token FROM lease_poll($1, $2, $3::interval)"
                            : "SELECT tokens FROM lease_poll_all($1, $2, $3::interval)";
        const Usec ttl = some_ttl();
        const auto attempt = [&] {
            deadline_ = steady_now() + ttl - margin;
            return value_of(
                query(sql, {is_single ? names_[0] : array_of(names_), owner_, text(ttl, " us")}));
        };
        auto got = attempt();
        for (int i = 0; polls && !got && i < 20; i++) {
            sleep_for(20 * millisecond);
            got = attempt();
        }
        if (polls && !got)
            query("SELECT lease_release(name, $2, token => -1) FROM unnest($1::text[]) AS name",
                  {array_of(names_), owner_});
        if (!got)
            return false;
        tokens_.clear();
        std::istringstream list(is_single ? *got : got->substr(1, got->size() - 2));
        for (std::string token; std::getline(list, token, ',');)
            tokens_.push_back(token);
        return true;
    }

    // Releases the last leases and tries two others in one statement, as the libraries do.
    bool take_in_batch(std::int64_t first) {
        const Usec ttl = some_ttl();
        deadline_ = steady_now() + ttl - margin;
        const Response response =
            query("WITH batch AS MATERIALIZED (SELECT lease_release_each($1, "
                  "array_fill($3::text, ARRAY[cardinality($1::text[])]), "
                  "array_fill(NULL::interval, ARRAY[cardinality($1::text[])])), "
                  "lease_try_each($2, ARRAY[$3, $3], ARRAY[$4, $4]::interval[]) AS tokens) "
                  "SELECT name, token FROM batch, unnest($2::text[], tokens) AS t (name, token) "
                  "WHERE token > 0",
                  {array_of(std::exchange(given_up_, {})),
                   array_of({text("lease ", first), text("lease ", first % leases + 1)}), owner_,
                   text(ttl, " us")});
        names_.clear();
        tokens_.clear();
        for (const auto &row : response.rows) {
            names_.push_back(row.at(0).value());
            tokens_.push_back(row.at(1).value());
        }
        return response.ok() && !names_.empty();
    }

    // Works until it gives the leases up, or until the deadline that the last response allows.
    void hold() {
        for (bool holds = true; holds && steady_now() < deadline_;) {
            const Usec from = steady_now();
            const Usec allowed = deadline_;
            sleep_for(std::min(allowed - from, some_work()));
            const bool goes_on = rng_.one_in(2);
            if (goes_on)
                renew(some_ttl()); // the work goes on during a renewal
            const Usec to = std::min({allowed, deadline_, steady_now()});
            for (std::size_t i = 0; i < names_.size() && from < to; i++)
                std::cout << names_[i] << '\t' << owner_ << '\t' << tokens_[i] << '\t' << from
                          << '\t' << to << std::endl;
            holds = goes_on || stop_work();
        }
    }

    // Returns true if the work begins again with the same tenure.
    bool stop_work() {
        if (names_.size() == 1 && may_commit_durably() && rng_.one_in(4) && renew(longest_ttl_))
            return rng_.one_in(2) ? hand_over() : be_absent();
        release();
        return false;
    }

    void release() {
        if (rng_.one_in(4))
            given_up_ = names_;
        else
            query("SELECT lease_release(name, $2) FROM unnest($1::text[]) AS name",
                  {array_of(names_), owner_});
    }

    bool renew(Usec ttl) {
        const Usec asked = steady_now();
        if (asked >= deadline_)
            return false;
        const std::string length = text(ttl, " us");
        Response response;
        if (names_.size() > 1)
            response = query("SELECT true = ALL (lease_renew_each($1, ARRAY[$2, $2], ARRAY[$3, "
                             "$3]::interval[], $4))",
                             {array_of(names_), owner_, length, array_of(tokens_)});
        else if (rng_.one_in(2))
            response = query("SELECT lease_renew($1, $2, $3, $4)",
                             {names_[0], owner_, length, tokens_[0]});
        else
            response = query("SELECT lease_renew($1, $2, $3)", {names_[0], owner_, length});
        const bool renewed = value_of(response) == "t";
        // A renewal without a response may have shortened the tenure.
        deadline_ = std::min(asked + ttl - margin, renewed ? never : deadline_);
        return renewed;
    }

    // The holder takes its time, so that a standby can have the tenure but lack the hand-over.
    bool hand_over() {
        sleep_for(longest_ttl_ / 3);
        const char *sql = "SELECT lease_hand_over($1, $2, NULL, $3)";
        return value_of(query(sql, {names_[0], owner_, tokens_[0]})) == "f";
    }

    // The keeper or a supervisor releases the lease of a holder that has lost its connection. Then
    // the holder asks whether its tenure goes on. It asks only the same server, because an
    // asynchronous standby can lack even a durable release.
    bool be_absent() {
        const auto server = value_of(query("SHOW data_directory"));
        const bool attaches = rng_.one_in(2);
        if (attaches)
            query("SELECT lease_attach($1, $2)", {names_[0], owner_});
        session_.reset();
        if (!attaches)
            query("SELECT lease_release_all($1)", {owner_});
        pause();
        return server && value_of(query("SHOW data_directory")) == server && renew(some_ttl());
    }

    // Ends early if the server fails.
    void pause() { query("SELECT pg_sleep_for($1::interval)", {text(longest_ttl_ / 2, " us")}); }

    Usec some_ttl() { return rng_.between(longest_ttl_ / 5, longest_ttl_); }
    Usec some_work() { return rng_.between(0, rng_.one_in(20) ? longest_ttl_ : 50 * millisecond); }

    Response query(const std::string &sql, const Parameters &parameters = {}) {
        if (!session_)
            session_.emplace(connect_with_retry(""));
        Response response = session_->query(sql, parameters);
        if (response.lost)
            session_.reset();
        else if (!response.ok() && response.sqlstate != read_only && response.sqlstate != no_keeper)
            throw std::runtime_error(response.sqlstate + " " + response.message);
        return response;
    }

    Random rng_;
    const Usec longest_ttl_;
    const std::string owner_ = text("holder ", getpid());
    std::optional<Session> session_;
    std::vector<std::string> names_; // of the leases that it holds
    std::vector<std::string> tokens_;
    std::vector<std::string> given_up_; // the next batch releases them
    Usec deadline_ = 0;
};

} // namespace

int main(int argc, char **argv) {
    try {
        const std::vector<std::string> arguments(argv, argv + argc);
        Holder(std::stoull(arguments.at(1)), std::stoll(arguments.at(2)) * second).live();
    } catch (const std::exception &error) {
        std::cerr << "holder: " << error.what() << '\n';
        return 1;
    }
}

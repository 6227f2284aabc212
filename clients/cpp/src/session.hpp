// One connection of the library.
// Invariant: each call ends in time, also if the network is silent.
#pragma once

#include "cancel.hpp"
#include "source.hpp"

namespace pg_lease::detail {

// What a caller needs a session for, and how long it waits for one.
struct Demand {
    enum class Use {
        call,
        holder, // a call about a held lease: without another session, it gets that of the renewer
        wait,
        renewal,
    };

    Demand(const Times &times, Instant its_until, const Signal *its_interrupt = nullptr)
        : patience(times.attempt_timeout()),
          host_timeout(renewal_connect_timeout(times.renewal_timeout())), until(its_until),
          interrupt(its_interrupt) {}

    // For a call that holds nothing yet, and so has no ttl to keep
    void allow_slow_login() {
        login_time = connect_timeout;
        turn_until = std::min(until, now() + login_time);
    }

    Use use = Use::call;
    Duration patience; // for an answer
    std::chrono::seconds host_timeout;
    std::chrono::seconds login_time = 0s; // at least, also for the first answer of a pooler
    Instant until;
    Instant turn_until = std::min(until, now() + patience); // behind other calls
    const Signal *interrupt;
};

class Session : NonCopyable {
public:
    Session() = default;
    ~Session() { close(); }

    std::shared_ptr<const Server> server = std::make_shared<Server>();
    Instant idle_since = 0s;
    bool is_for_renewals = false; // then no statement may wait for a lock

    bool is_open() const { return connection_ != nullptr; }
    int process() const { return PQbackendPID(connection_.get()); }
    bool is_busy() const { return detail::is_busy(connection_.get()); }

    // Returns whether the session can take a statement. If the server has sent something, it has
    // probably ended the session.
    bool is_idle() const {
        pollfd fd = {PQsocket(connection_.get()), POLLIN, 0};
        return poll(&fd, 1, 0) == 0;
    }

    Answer open(Source &source, const Demand &demand) {
        Source::Dialed dialed =
            source.dial(demand.host_timeout, demand.login_time, demand.until, demand.interrupt);
        connection_ = std::move(dialed.connection);
        if (!is_open())
            return dialed.failure;
        PQsetnonblocking(connection_.get(), 1);
        // The library reads from the answers what the server's warnings say.
        PQsetNoticeProcessor(
            connection_.get(), [](void *, const char *) {}, nullptr);
        const Duration patience = std::max<Duration>(demand.patience, demand.login_time);
        const Answer found =
            ask(find_server, {}, std::min(demand.until, now() + patience), demand.interrupt);
        if (!found.is_result())
            return unsent(found.message, found.sqlstate);
        if (found.cells.empty())
            return unsent("the database has no leases: run CREATE EXTENSION lease, or the script"
                          " lease-hosted.sql",
                          "42704");
        server = std::make_shared<Server>(server_from(found.cells, PQuser(connection_.get())));
        // A pooler that shares its server connections has to invent the ID of the process.
        may_prepare_ = found.cells.at(3) == std::to_string(process());
        return {};
    }

    // Sends a statement and waits for the answer. Repeats it after a serialization failure.
    Answer ask(const std::string &sql, const Values &values, Instant until,
               const Signal *interrupt = nullptr) {
        for (;;) {
            Answer answer = ask_once(sql, values, until, interrupt);
            if (answer.sqlstate != "40001" || time_left(until, interrupt) <= 0s)
                return answer;
        }
    }

    // Closes the connection if the answer is late, or if a new connection may do better: it can
    // reach another server, find the functions elsewhere, or have a role that was not dropped. An
    // interruption leaves it busy.
    Answer ask_once(const std::string &sql, const Values &values, Instant until,
                    const Signal *interrupt) {
        Answer answer = may_prepare_ && is_worth_preparing(sql)
                            ? send_frequent(sql, values, until, interrupt)
                            : send(sql, values, until, interrupt);
        answer.server = server;
        const bool is_interrupted = interrupt != nullptr && interrupt->is_given() && is_busy();
        if ((answer.kind == Answer::Kind::none && !is_interrupted) ||
            answer.has_sqlstate({"25006", "42883", "42704", "3F000"}))
            close();
        return answer;
    }

    // Waits on for the answer to an interrupted statement.
    Answer resume(Instant until) const { return collect(connection_.get(), until, nullptr); }

    // Cancels an interrupted statement, and waits for its end. A cancel request can overtake its
    // statement, so it is repeated. It can also hit a later one, so the connection is closed.
    void abandon() {
        if (!is_busy())
            return;
        for (int i = 0; i < cancel_requests && is_busy(); i++) {
            cancel_apart(connection_.get());
            resume(now() + cancel_timeout / cancel_requests);
        }
        const bool is_server_responsive = !is_busy();
        close();
        if (is_server_responsive)
            finish_canceling(); // the process may be about to end by a signal
    }

private:
    static constexpr int cancel_requests = 8;
    static constexpr int uses_before_preparing = 10; // a short program would gain nothing

    struct Frequent {
        int uses = 0;
        std::string prepared_name; // empty: not prepared
    };

    Answer send(const std::string &sql, const Values &values, Instant until,
                const Signal *interrupt) const {
        return request(connection_.get(), qualified(sql, server->schema), values, until, interrupt);
    }

    // Prepares the statement only after an answer, so that no trouble with that can fail a call.
    Answer send_frequent(const std::string &sql, const Values &values, Instant until,
                         const Signal *interrupt) {
        auto &[uses, name] = frequent_[sql];
        if (name.empty()) {
            Answer answer = send(sql, values, until, interrupt);
            if (answer.is_result() && ++uses == uses_before_preparing)
                name = prepare(qualified(sql, server->schema), until, interrupt);
            return answer;
        }
        Answer answer = send_prepared(name, values, until, interrupt);
        if (answer.sqlstate != "26000")
            return answer;
        may_prepare_ = false; // a proxy has discarded the statement
        return send(sql, values, until, interrupt);
    }

    Answer send_prepared(const std::string &name, const Values &values, Instant until,
                         const Signal *interrupt) const {
        return round_trip(connection_.get(), until, interrupt, [&] {
            return PQsendQueryPrepared(connection_.get(), name.c_str(),
                                       static_cast<int>(values.size()), pointers(values).data(),
                                       nullptr, nullptr, 0);
        });
    }

    // Returns the name of the statement, or an empty string. The name follows from the text, so it
    // means the same to all clients, in case a proxy lets them share a session.
    std::string prepare(const std::string &text, Instant until, const Signal *interrupt) {
        const std::string name = "pg_lease_" + std::to_string(std::hash<std::string>()(text));
        const Answer answer = round_trip(connection_.get(), until, interrupt, [&] {
            return PQsendPrepare(connection_.get(), name.c_str(), text.c_str(), 0, nullptr);
        });
        if (answer.kind == Answer::Kind::none)
            close();
        may_prepare_ = answer.is_result();
        return answer.is_result() ? name : "";
    }

    void close() {
        const Uninterrupted for_the_destructor;
        if (is_busy())
            cancel_apart(connection_.get(), connection_);
        connection_.reset();
    }

    Connection connection_;
    bool may_prepare_ = false;
    std::map<std::string, Frequent> frequent_; // by the text of the statement
};

} // namespace pg_lease::detail

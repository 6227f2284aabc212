// One connection of the library.
// Invariant: each call ends in time, also if the network is silent.
#pragma once

#include "answer.hpp"
#include "statements.hpp"

#include <memory>

namespace pg_lease::detail {

// Where to connect, and whether that has ever succeeded
struct Target {
    std::string settings;
    std::function<PGconn *()> connect; // replaces the settings
    std::atomic<bool> was_reached{false};
};

class Session {
public:
    explicit Session(std::shared_ptr<Target> target) : target_(std::move(target)) {}
    ~Session() { close(); }
    Session(const Session &) = delete;
    Session &operator=(const Session &) = delete;

    bool is_open() const { return connection_ != nullptr; }
    const std::string &schema() const { return schema_; } // of the functions, quoted

    bool is_old = false; // lease_renew_each and lease_release_nowait cannot be used
    Instant idle_since = 0s;

    // Returns whether the session can take a statement. If the server has sent something, it has
    // probably ended the session.
    bool is_idle() const {
        if (!is_open() || is_busy(connection_))
            return false;
        pollfd fd = {PQsocket(connection_), POLLIN, 0};
        return poll(&fd, 1, 0) == 0;
    }

    // Connects, unless the connection is open. The new session has to answer within `patience`.
    Answer open(const Times &times, Duration patience, Instant until, const Signal *interrupt) {
        if (is_open())
            return {};
        Answer answer = dial(times.connect_timeout(), until, interrupt);
        if (!answer.is_result())
            return answer;
        target_->was_reached = true;
        answer = ask(find_schema, {}, std::min(until, now() + patience), interrupt);
        schema_ = answer.value;
        is_old = answer.cells.empty() || answer.cells.back() != "t";
        if (answer.is_result() && schema_.empty())
            answer = {Answer::Kind::refusal, "",
                      "the database has no leases: run CREATE EXTENSION lease, or the script"
                      " lease-hosted.sql",
                      "42704"};
        if (!answer.is_result())
            close();
        return answer;
    }

    // Sends a statement and waits for the answer. Closes the connection if that is late, or if a
    // new connection may do better: it can reach another server, or find the functions elsewhere.
    Answer ask(const std::string &sql, const Values &values, Instant until,
               const Signal *interrupt) {
        Answer answer = request(connection_, qualified(sql, schema_), values, until, interrupt);
        const bool is_interrupted = interrupt != nullptr && interrupt->is_given();
        if ((answer.kind == Answer::Kind::none && !is_interrupted) ||
            answer.has_sqlstate({"25006", "42883", "3F000"}))
            close();
        return answer;
    }

    // Cancels an interrupted statement, and waits for its end. A cancel request can overtake its
    // statement, so it is repeated. It can also hit a later one, so the connection is closed.
    void abandon() {
        if (!is_busy(connection_))
            return;
        for (int i = 0; i < 8 && is_busy(connection_); i++) {
            cancel_apart(connection_);
            collect(connection_, now() + 250ms, nullptr);
        }
        close();
    }

    void close() {
        PGconn *const closed = std::exchange(connection_, nullptr);
        const auto cancel_and_finish = [closed] {
            send_cancel(PQgetCancel(closed));
            PQfinish(closed);
        };
        if (!is_busy(closed) || !run_apart(cancel_and_finish))
            PQfinish(closed);
    }

private:
    struct Dialing {
        std::mutex mutex;
        PGconn *made = nullptr;
        Answer answer;
        bool is_given_up = false;
        bool is_done = false;
        std::condition_variable changed;
    };

    // Connects in a thread: only the blocking call of libpq goes on to the next host, and a name
    // server may be silent, too.
    Answer dial(std::chrono::seconds timeout, Instant until, const Signal *interrupt) {
        if (target_->connect) // it may lack a time limit, and may try several hosts
            until = std::min(until, now() + 3 * timeout);
        const auto dialing = std::make_shared<Dialing>();
        const bool is_started = run_apart([dialing, target = target_, timeout] {
            Answer answer;
            PGconn *const made = reach(*target, timeout, answer);
            const std::lock_guard<std::mutex> guard(dialing->mutex);
            dialing->answer = answer;
            if (dialing->is_given_up)
                PQfinish(made);
            else
                dialing->made = made;
            dialing->is_done = true;
            dialing->changed.notify_one();
        });
        if (!is_started)
            return no_answer("no thread could be started to connect");
        std::unique_lock lock(dialing->mutex);
        await(dialing->changed, lock, until, interrupt, [&] { return dialing->is_done; });
        dialing->is_given_up = true;
        connection_ = dialing->made;
        if (!dialing->is_done)
            return no_answer("could not connect in time");
        if (PQstatus(connection_) != CONNECTION_OK) {
            close();
            return dialing->answer;
        }
        PQsetnonblocking(connection_, 1);
        // The server warns of a release that comes too late. The caller hears of it by the answer.
        PQsetNoticeProcessor(
            connection_, [](void *, const char *) {}, nullptr);
        return {};
    }

    static PGconn *reach(const Target &target, std::chrono::seconds timeout, Answer &failure) {
        try {
            const Instant began = now();
            PGconn *const made =
                target.connect ? target.connect() : connect(target.settings, timeout);
            if (PQstatus(made) != CONNECTION_OK) {
                failure = no_answer(one_line(PQerrorMessage(made)));
                // A server that refuses the connection answers at once.
                if (!target.was_reached && now() - began < 1s)
                    explain_refusal(made, failure);
            }
            return made;
        } catch (const std::exception &error) {
            failure = no_answer(error.what());
            return nullptr;
        }
    }

    // Of two values for a keyword libpq takes the last one, so the connection string wins.
    static PGconn *connect(const std::string &settings, std::chrono::seconds timeout) {
        // The message of libpq would quote the string, which can have a password.
        PQconninfoOption *const parsed = PQconninfoParse(settings.c_str(), nullptr);
        if (parsed == nullptr && settings.find("://") != std::string::npos)
            throw Error("invalid connection URI");
        PQconninfoFree(parsed);
        const std::string seconds = std::to_string(timeout.count());
        const char *const names[] = {"fallback_application_name",
                                     "client_encoding",
                                     "connect_timeout",
                                     "keepalives_idle",
                                     "keepalives_interval",
                                     "keepalives_count",
                                     "tcp_user_timeout",
                                     "dbname",
                                     nullptr};
        const char *const values[] = {"pg_lease",
                                      is_set_by_user("client_encoding") ? nullptr : "UTF8",
                                      is_set_by_user("connect_timeout") ? nullptr : seconds.c_str(),
                                      "30",
                                      "10",
                                      "3",
                                      "60000",
                                      settings.c_str(),
                                      nullptr};
        return PQconnectdbParams(names, values, 1);
    }

    // Connects once more, because libpq tells an SQLSTATE only in messages of this verbosity. Makes
    // the answer a refusal if the role, its password or the database is wrong.
    static void explain_refusal(PGconn *connection, Answer &answer) {
        PQsetErrorVerbosity(connection, PQERRORS_SQLSTATE);
        PQreset(connection);
        PQsetErrorVerbosity(connection, PQERRORS_DEFAULT);
        const std::string why = PQconnectionNeedsPassword(connection) != 0
                                    ? "28P01"
                                    : one_line(PQerrorMessage(connection));
        for (const char *const sqlstate : {"28P01", "28000", "3D000"})
            if (why.size() >= 5 && why.compare(why.size() - 5, 5, sqlstate) == 0)
                answer = {Answer::Kind::refusal, "", answer.message, sqlstate};
    }

    // In the environment or in a service file
    static bool is_set_by_user(const std::string &keyword) {
        PQconninfoOption *const options = PQconndefaults();
        const PQconninfoOption *option = options;
        while (option != nullptr && option->keyword != nullptr && keyword != option->keyword)
            option++;
        const bool is_set = option != nullptr && option->val != nullptr;
        PQconninfoFree(options);
        return is_set;
    }

    const std::shared_ptr<Target> target_;
    std::string schema_;
    PGconn *connection_ = nullptr;
};

} // namespace pg_lease::detail

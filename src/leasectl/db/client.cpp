#include "leasectl/db/client.hpp"

#include "leasectl/db/explain.hpp"
#include "leasectl/db/outage.hpp"
#include "leasectl/db/password.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>

namespace leasectl {

namespace {

constexpr Usec answer_timeout = 10 * second;
constexpr Usec cancel_time = 2 * second;
constexpr Usec reconnect_pause = 500 * millisecond;

} // namespace

Refusal::Refusal(const Answer &answer)
    : Failure(status_of_error(answer.sqlstate), answer.error),
      is_final(is_final_error(answer.sqlstate)) {}

Client::Client(ConnectionOptions &options, bool needs_functions)
    : options_(options), session_(options, answer_timeout, needs_functions) {
    default_connect_timeout(answer_timeout);
    if (options_.ask_first && !options_.password)
        ask_password(options_);
}

void Client::connect() {
    session_.open();
    for (;;) {
        if (const std::optional<Answer> answer = session_.advance()) {
            if (!session_.wants_password() || !ask_password(options_))
                throw Refusal(*answer);
            session_.open();
        }
        if (is_connected())
            return;
        poller_.wait({session_.wanted()}, session_.due());
    }
}

Answer Client::ask(const std::string &sql, const std::vector<Value> &parameters, Usec answer_by) {
    if (!is_connected())
        connect();
    session_.send({sql, parameters}, answer_by);
    for (;;) {
        heed_signals();
        if (std::optional<Answer> answer = session_.advance()) {
            if (!answer->fine && signal_ != 0)
                throw Failure(ended_by(signal_), "canceled");
            if (answer->disconnected)
                throw Refusal(*answer);
            return *std::move(answer);
        }
        poller_.wait({session_.wanted(), {signals_ ? signals_->fd() : -1, POLLIN, 0}},
                     std::min(session_.due(), give_up_at_));
    }
}

void Client::heed_signals() {
    if (!signals_)
        return;
    for (const int each : signals_->take()) {
        if (!signals_->asks_to_end(each))
            continue;
        signal_ = each;
        give_up_at_ = boot_now() + cancel_time;
        session_.cancel_request();
    }
    if (boot_now() >= give_up_at_)
        throw Failure(ended_by(signal_), "the server did not confirm the cancellation");
}

std::vector<Row> Client::query(const std::string &sql, const std::vector<Value> &parameters,
                               Usec answer_by) {
    Answer answer = ask(sql, parameters, answer_by);
    if (!answer.fine)
        throw Refusal(answer);
    return std::move(answer.rows);
}

void Client::repeat(const std::function<void()> &work) {
    Outage outage;
    for (;;) {
        try {
            work();
            outage.end();
        } catch (const Refusal &refusal) {
            if (refusal.is_final)
                throw;
            if (outage.add(refusal.what()))
                say("retrying: " + std::string(refusal.what()));
            session_.close(); // after a failover, another server is the primary
            poller_.wait({}, boot_now() + outage.pause(reconnect_pause));
        }
    }
}

int Client::with_advice(const std::string &objects, const std::function<int()> &work) {
    try {
        return work();
    } catch (const Refusal &refusal) {
        if (refusal.status != exit_no_permission)
            throw;
        say(refusal.what());
        suggest_grants(session_, objects);
        return refusal.status;
    }
}

} // namespace leasectl

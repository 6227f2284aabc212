#include "leasectl/db/client.hpp"

#include "leasectl/db/explain.hpp"
#include "leasectl/db/password.hpp"
#include "leasectl/db/requirements.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>

namespace leasectl {

RequestError::RequestError(const Response &response)
    : Failure(status_of_error(response.sqlstate),
              response.sqlstate == insufficient_privilege ? response.with_hint() : response.error),
      is_final(is_final_error(response.sqlstate)) {}

Client::Client(ConnectionOptions &options, Needs needs)
    : options_(options), needs_(needs),
      session_(options, response_timeout, needs != Needs::nothing) {
    default_connect_timeout(connect_timeout);
    if (options_.ask_first && !options_.password)
        ask_password(options_);
}

void Client::connect() {
    if (is_connected())
        return;
    session_.open();
    for (;;) {
        if (const std::optional<Response> response = session_.advance()) {
            if (!session_.wants_password() || !ask_password(options_))
                throw RequestError(*response);
            session_.open();
        }
        if (is_connected())
            break;
        poller_.wait({session_.poll_fd()}, session_.deadline());
    }
    if (needs_ == Needs::supported_version)
        require_supported_version(session_);
}

Response Client::exec(const std::string &sql, const std::vector<Value> &parameters, Usec deadline,
                      Usec cancel_at) {
    connect();
    session_.send({sql, parameters}, deadline);
    for (;;) {
        handle_signals();
        if (std::optional<Response> response = session_.advance()) {
            if (!response->ok && signal_ != 0)
                throw Failure(ended_by(signal_), "canceled");
            if (response->disconnected)
                throw RequestError(*response);
            return *std::move(response);
        }
        if (boot_now() >= cancel_at) {
            cancel_at = never;
            session_.cancel_request();
            finish_canceling(); // a late request would cancel the next statement
        }
        poller_.wait({session_.poll_fd(), {signals_ ? signals_->fd() : -1, POLLIN, 0}},
                     std::min({session_.deadline(), give_up_at_, cancel_at}));
    }
}

void Client::handle_signals() {
    if (!signals_)
        return;
    for (const int each : signals_->take()) {
        if (!signals_->requests_exit(each))
            continue;
        signal_ = each;
        give_up_at_ = std::min(give_up_at_, boot_now() + cancel_timeout);
        session_.cancel_request();
    }
    if (boot_now() >= give_up_at_)
        throw Failure(
            ended_by(signal_),
            "the server did not confirm the cancellation, so the request may still take effect; "
            "to check, run: leasectl ls");
}

std::vector<Record> Client::query(const std::string &sql, const std::vector<Value> &parameters,
                                  Usec deadline) {
    Response response = exec(sql, parameters, deadline);
    if (!response.ok)
        throw RequestError(response);
    return std::move(response.rows);
}

void Client::begin(const std::function<void()> &work) {
    try {
        work();
    } catch (const RequestError &error) {
        if (!session_.was_cut_off())
            throw;
        back_off(error);
        retry(work);
    }
}

void Client::repeat(const std::function<void()> &work) {
    for (;;)
        retry(work);
}

void Client::retry(const std::function<void()> &work) {
    for (;;) {
        try {
            work();
            outage_.end();
            return;
        } catch (const RequestError &error) {
            back_off(error);
        }
    }
}

// Throws the error if it is permanent.
void Client::back_off(const RequestError &error) {
    if (error.is_final)
        throw error;
    if (outage_.add(error.what()))
        say("retrying: " + std::string(error.what()));
    session_.close(); // after a failover, another server is the primary
    poller_.wait({}, boot_now() + outage_.backoff(reconnect_interval));
}

int Client::with_grant_hints(const std::string &objects, const std::function<int()> &work) {
    try {
        return work();
    } catch (const RequestError &error) {
        if (error.status != exit_no_permission)
            throw;
        say(error.what());
        suggest_grants(session_, objects);
        return error.status;
    }
}

} // namespace leasectl

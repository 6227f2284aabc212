#include "leasectl/doctor/session_group.hpp"

#include "leasectl/text/duration.hpp"

#include <algorithm>

namespace leasectl {

Value first_value(const Response &response) {
    const std::string kind = response.sqlstate.substr(0, 2);
    if (kind == "40" || kind == "55")
        return std::nullopt;
    if (kind == "25" || response.sqlstate == insufficient_privilege)
        throw RequestError(response);
    if (!response.ok)
        throw Violation("the server returned an error: " + response.error);
    return response.rows.empty() ? Value() : response.rows[0].value();
}

SessionGroup::SessionGroup(ConnectionOptions &options, const Signals &signals, std::size_t size)
    : signals_(signals) {
    for (std::size_t i = 0; i < size; i++)
        members_.emplace_back(options, response_timeout).session.open();
    const auto is_opening = [](const Member &each) {
        return each.session.state() == Session::State::opening;
    };
    while (std::any_of(members_.begin(), members_.end(), is_opening))
        wait(never);
    for (const Member &each : members_)
        if (each.response)
            throw RequestError(*each.response);
}

// A cancel request that arrives too early or too late has no effect, so the destructor repeats the
// requests until all responses have arrived.
SessionGroup::~SessionGroup() {
    const Usec until = boot_now() + response_timeout;
    for (Usec cancel_at = 0; close_idle_sessions() && boot_now() < until;) {
        if (boot_now() >= cancel_at) {
            for (Member &each : members_)
                each.session.cancel_request();
            cancel_at = boot_now() + second;
        }
        collect(std::min(until, cancel_at), {});
    }
}

// Closing rolls back the transactions that others may wait for. Returns true if a session is busy.
bool SessionGroup::close_idle_sessions() {
    bool is_any_busy = false;
    for (Member &each : members_) {
        if (each.session.state() == Session::State::busy)
            is_any_busy = true;
        else
            each.session.close();
    }
    return is_any_busy;
}

void SessionGroup::wait(Usec until) {
    for (const int each : signals_.take())
        if (signals_.requests_exit(each))
            throw Failure(ended_by(each), "canceled");
    collect(until, {{signals_.fd(), POLLIN, 0}});
}

// Collects the responses that have come, or waits for the next event of a session or of `wanted`.
void SessionGroup::collect(Usec until, std::vector<pollfd> fds) {
    bool has_changed = false;
    for (Member &each : members_) {
        const Session::State before = each.session.state();
        if (std::optional<Response> latest = each.session.advance())
            each.response = std::move(latest);
        has_changed = has_changed || each.session.state() != before;
        fds.push_back(each.session.poll_fd());
        until = std::min(until, each.session.deadline());
    }
    if (!has_changed)
        poller_.wait(fds, until);
}

void SessionGroup::send(std::size_t member, const std::string &sql,
                        const std::vector<Value> &parameters) {
    if (members_[member].session.state() == Session::State::closed)
        return; // the last response explains why the connection was lost
    members_[member].response.reset();
    members_[member].session.send({sql, parameters}, never);
}

bool SessionGroup::responds_within(std::size_t member, Usec time) {
    const Usec until = boot_now() + time;
    while (!members_[member].response && boot_now() < until)
        wait(until);
    return members_[member].response.has_value();
}

Response SessionGroup::response(std::size_t member) {
    if (!responds_within(member, response_timeout))
        throw Violation("the server did not respond within " + format_duration(response_timeout));
    const Response &response = *members_[member].response;
    if (response.disconnected)
        throw RequestError(response);
    return response;
}

Value SessionGroup::exec(std::size_t member, const std::string &sql,
                         const std::vector<Value> &parameters) {
    send(member, sql, parameters);
    return first_value(response(member));
}

std::vector<Response> SessionGroup::exec_all(const std::string &sql,
                                             const std::vector<std::vector<Value>> &parameters) {
    for (std::size_t i = 0; i < size(); i++)
        send(i, sql, parameters[i]);
    std::vector<Response> responses;
    for (std::size_t i = 0; i < size(); i++)
        responses.push_back(response(i));
    return responses;
}

void SessionGroup::pause(Usec time) {
    for (const Usec until = boot_now() + time; boot_now() < until;)
        wait(until);
}

} // namespace leasectl

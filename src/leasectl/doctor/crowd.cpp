#include "leasectl/doctor/crowd.hpp"

#include "leasectl/text/duration.hpp"

#include <algorithm>

namespace leasectl {

namespace {

constexpr Usec answer_timeout = 10 * second;

} // namespace

Value first_value(const Answer &answer) {
    const std::string kind = answer.sqlstate.substr(0, 2);
    if (kind == "40" || kind == "55")
        return std::nullopt;
    if (kind == "25" || answer.sqlstate == insufficient_privilege)
        throw Refusal(answer);
    if (!answer.fine)
        throw Violation("the server answered: " + answer.error);
    return answer.rows.empty() ? Value() : answer.rows[0][0];
}

Crowd::Crowd(ConnectionOptions &options, const Signals &signals, std::size_t size)
    : signals_(signals) {
    for (std::size_t i = 0; i < size; i++)
        members_.emplace_back(options, answer_timeout).session.open();
    const auto is_opening = [](const Member &each) {
        return each.session.state() == Session::State::opening;
    };
    while (std::any_of(members_.begin(), members_.end(), is_opening))
        wait(never);
    for (const Member &each : members_)
        if (each.answer)
            throw Refusal(*each.answer);
}

// A cancel request that comes too early or too late has no effect. So this repeats the requests
// until the answers have come.
Crowd::~Crowd() {
    const Usec until = boot_now() + answer_timeout;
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
bool Crowd::close_idle_sessions() {
    bool is_any_busy = false;
    for (Member &each : members_) {
        if (each.session.state() == Session::State::busy)
            is_any_busy = true;
        else
            each.session.close();
    }
    return is_any_busy;
}

void Crowd::wait(Usec until) {
    for (const int each : signals_.take())
        if (signals_.asks_to_end(each))
            throw Failure(ended_by(each), "canceled");
    collect(until, {{signals_.fd(), POLLIN, 0}});
}

// Collects the answers that have come, or waits for the next event of a session or of `wanted`.
void Crowd::collect(Usec until, std::vector<pollfd> wanted) {
    bool has_news = false;
    for (Member &each : members_) {
        const Session::State before = each.session.state();
        if (std::optional<Answer> latest = each.session.advance())
            each.answer = std::move(latest);
        has_news = has_news || each.session.state() != before;
        wanted.push_back(each.session.wanted());
        until = std::min(until, each.session.due());
    }
    if (!has_news)
        poller_.wait(wanted, until);
}

void Crowd::send(std::size_t member, const std::string &sql, const std::vector<Value> &parameters) {
    if (members_[member].session.state() == Session::State::closed)
        return; // the last answer tells why the connection was lost
    members_[member].answer.reset();
    members_[member].session.send({sql, parameters}, never);
}

bool Crowd::answers_within(std::size_t member, Usec time) {
    const Usec until = boot_now() + time;
    while (!members_[member].answer && boot_now() < until)
        wait(until);
    return members_[member].answer.has_value();
}

Answer Crowd::answer(std::size_t member) {
    if (!answers_within(member, answer_timeout))
        throw Violation("the server did not answer within " + format_duration(answer_timeout));
    const Answer &answer = *members_[member].answer;
    if (answer.disconnected)
        throw Refusal(answer);
    return answer;
}

Value Crowd::ask(std::size_t member, const std::string &sql, const std::vector<Value> &parameters) {
    send(member, sql, parameters);
    return first_value(answer(member));
}

std::vector<Answer> Crowd::ask_all(const std::string &sql,
                                   const std::vector<std::vector<Value>> &parameters) {
    for (std::size_t i = 0; i < size(); i++)
        send(i, sql, parameters[i]);
    std::vector<Answer> answers;
    for (std::size_t i = 0; i < size(); i++)
        answers.push_back(answer(i));
    return answers;
}

void Crowd::pause(Usec time) {
    for (const Usec until = boot_now() + time; boot_now() < until;)
        wait(until);
}

} // namespace leasectl

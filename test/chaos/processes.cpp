#include "processes.hpp"

#include "server.hpp"
#include "tenures.hpp"
#include "workload.hpp"

#include <csignal>
#include <stdexcept>

#include <fcntl.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

namespace chaos {

namespace {

std::vector<Event> crash(const std::string &fault) {
    const Usec from = now();
    crash_server();
    return {Event::crash({from, now()}), Event::fault(fault)};
}

} // namespace

Processes::Processes(const Config &config, SharedState &shared)
    : config_(config), shared_(shared), rng_(config.seed, 1000000) {
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0)
        throw std::runtime_error("cannot create a pipe");
    read_fd_ = fds[0];
    write_fd_ = fds[1];
    clients_.assign(config.clients, 0);
    for (int number = 0; number < config.clients; number++)
        start_client(number);
}

Processes::~Processes() {
    kill_all(nemeses_);
    kill_clients();
    close(read_fd_);
    close(write_fd_);
}

void Processes::start_client(int number) {
    const EventWriter events(write_fd_, number);
    const int incarnation = ++incarnations_;
    clients_[number] = spawn(events, [this, &events, incarnation] {
        run_workload(config_, shared_, events, incarnation);
    });
}

void Processes::start_nemesis(std::uint64_t stream,
                              const std::function<void(NemesisContext &)> &body) {
    const EventWriter events(write_fd_, -1);
    nemeses_.push_back(spawn(events, [&] {
        NemesisContext context{config_, shared_, events, Random(config_.seed, stream)};
        body(context);
    }));
}

// Starts the nemeses that run as processes. The others are part of inject_faults().
void Processes::start_nemeses() {
    std::uint64_t stream = 2000000;
    for (const auto &[name, nemesis] : nemeses()) {
        stream++;
        if (config_.nemeses.count(name) != 0)
            start_nemesis(stream, [inject = nemesis](NemesisContext &context) {
                run_nemesis(inject, context);
            });
    }
    start_nemesis(stream + 1, run_orphan_resolver);
}

bool Processes::next_event(Event &event) {
    pollfd readable = {read_fd_, POLLIN, 0};
    return poll(&readable, 1, 5) > 0 && read(read_fd_, &event, sizeof(event)) == sizeof(event);
}

bool Processes::maybe_kill_client(int number) {
    if (config_.nemeses.count("kill client") == 0 || !rng_.one_in(500))
        return false;
    const pid_t client = clients_[number];
    kill(client, SIGKILL);
    waitpid(client, nullptr, 0);
    paused_until_.erase(client);
    start_client(number);
    return true;
}

// Never pauses all clients, because one has to take over.
bool Processes::pause_client(int number) {
    const pid_t client = clients_[number];
    if (paused_until_.size() >= clients_.size() / 3 || paused_until_.count(client) != 0 ||
        kill(client, SIGSTOP) != 0)
        return false;
    paused_until_[client] = now() + rng_.between(config_.max_ttl / 2, 3 * config_.max_ttl);
    return true;
}

bool Processes::maybe_pause_client(int number, bool holds) {
    return config_.nemeses.count("pause client") != 0 && holds &&
           rng_.one_in(40 / config_.fault_rate) && pause_client(number);
}

bool Processes::maybe_freeze_holder(int number, const Operation &operation) {
    return config_.nemeses.count("freeze holder") != 0 && operation.kind == Kind::fence &&
           operation.outcome == Outcome::ok && rng_.one_in(2) && pause_client(number);
}

// Makes a frozen holder look silent without waiting that long. So does every other client that is
// between two statements, and its eviction then races with its next one.
ClockJump Processes::skip_silence() {
    constexpr Usec silence = 11 * second;
    ClockJump jump{now(), never, shared_.clock_offset + silence};
    shared_.clock_offset = jump.offset;
    jump.to = now();
    return jump;
}

std::vector<Event> Processes::inject_faults(const Event &event) {
    if (event.client < 0 || event.type != Event::Type::operation)
        return {};
    const Operation &operation = event.operation;
    const bool ok = operation.outcome == Outcome::ok;
    if (maybe_kill_client(event.client))
        return {Event::fault("client killed")};
    if (maybe_freeze_holder(event.client, operation))
        return {Event::clock_jump(skip_silence()), Event::fault("holder frozen behind a fence")};
    if (maybe_pause_client(event.client, ok))
        return {Event::fault(operation.transaction != 0 ? "client paused in a transaction"
                                                        : "client paused")};
    const bool keeps = operation.kind == Kind::release && operation.duration >= 0 &&
                       operation.transaction == 0 && ok;
    if (keeps && config_.nemeses.count("crash after keep") != 0)
        return crash("server crashed after a release with keep");
    if (!ok || config_.nemeses.count("crash after grant") == 0)
        return {};
    // In the crash_safe workload, lease_release_all is the only release without a token.
    if (operation.kind == Kind::attach || (operation.kind == Kind::release && operation.token == 0))
        abandoned_.insert(operation.lease);
    if (is_acquisition(operation.kind) &&
        (abandoned_.erase(operation.lease) != 0 || rng_.one_in(100)))
        return crash("server crashed after a grant");
    return {};
}

void Processes::resume_due_clients() {
    for (auto paused = paused_until_.begin(); paused != paused_until_.end();) {
        if (paused->second > now()) {
            ++paused;
            continue;
        }
        kill(paused->first, SIGCONT);
        paused = paused_until_.erase(paused);
    }
}

void Processes::kill_all(std::vector<pid_t> &pids) {
    for (const pid_t pid : pids)
        kill(pid, SIGKILL);
    for (const pid_t pid : pids)
        waitpid(pid, nullptr, 0);
    pids.clear();
}

void Processes::kill_clients() {
    paused_until_.clear();
    kill_all(clients_);
}

} // namespace chaos

#include "events.hpp"

#include <csignal>
#include <cstdlib>
#include <exception>
#include <stdexcept>

#include <climits>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

namespace chaos {

SharedState *SharedState::map(const std::string &path) {
    const int file = open(path.c_str(), O_RDWR | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, sizeof(SharedState)) != 0)
        throw std::runtime_error("cannot create " + path);
    void *memory = mmap(nullptr, sizeof(SharedState), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (memory == MAP_FAILED)
        throw std::runtime_error("cannot map " + path);
    return static_cast<SharedState *>(memory);
}

Event Event::fault(const std::string &text) {
    Event event;
    event.type = Type::fault;
    text.copy(event.text, sizeof(event.text) - 1);
    return event;
}

Event Event::clock_jump(const ClockJump &jump) {
    Event event;
    event.type = Type::clock_jump;
    event.jump = jump;
    return event;
}

Event Event::crash(Span when) {
    Event event;
    event.type = Type::crash;
    event.jump = {when.from, when.to, 0};
    return event;
}

Event Event::uncontended_denial(Span when) {
    Event event = crash(when);
    event.type = Type::uncontended_denial;
    return event;
}

void EventWriter::emit(Event event) const {
    static_assert(sizeof(Event) <= PIPE_BUF);
    event.client = client_;
    if (write(pipe_, &event, sizeof(event)) != sizeof(event))
        std::_Exit(0); // the parent has exited
}

void EventWriter::emit(const Operation &operation) const {
    Event event;
    event.type = Event::Type::operation;
    event.operation = operation;
    emit(event);
}

void EventWriter::emit(const Transaction &transaction) const {
    Event event;
    event.type = Event::Type::transaction;
    event.transaction = transaction;
    emit(event);
}

void EventWriter::emit(const ClockJump &jump) const {
    emit(Event::clock_jump(jump));
}

void EventWriter::emit(Event::Type type, const std::string &text) const {
    Event event = Event::fault(text);
    event.type = type;
    emit(event);
}

pid_t spawn(const EventWriter &events, const std::function<void()> &body) {
    const pid_t parent = getpid();
    const pid_t pid = fork();
    if (pid < 0)
        throw std::runtime_error("cannot fork");
    if (pid > 0)
        return pid;
    // The child must leave through _Exit, because its exit handlers and buffers belong to the
    // parent.
    std::signal(SIGTERM, SIG_DFL);
    std::signal(SIGPIPE, SIG_IGN);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        std::_Exit(1);
    try {
        body();
    } catch (const std::exception &error) {
        events.emit(Event::Type::unexpected_error, error.what());
    }
    std::_Exit(1);
}

void sleep_for(Usec duration) {
    const timespec time = {duration / second, duration % second * 1000};
    nanosleep(&time, nullptr);
}

} // namespace chaos

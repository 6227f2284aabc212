#include "leasectl/os/background.hpp"

#include "leasectl/os/descriptors.hpp"

#include <atomic>
#include <system_error>
#include <thread>
#include <utility>

#include <csignal>

#include <unistd.h>

namespace leasectl {

namespace {

std::atomic<int> in_background{0};

} // namespace

bool run_in_background(std::function<void()> work) {
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    in_background++;
    bool started = true;
    try {
        std::thread([work = std::move(work)] {
            work();
            in_background--;
        }).detach();
    } catch (const std::system_error &) {
        in_background--;
        started = false;
    }
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return started;
}

bool anything_in_background() {
    return in_background > 0;
}

Event::Event() {
    make_pipe(pipe_, Blocking::no);
}

Event::~Event() {
    close(pipe_[0]);
    close(pipe_[1]);
}

void Event::set() const {
    const char byte = 'x';
    [[maybe_unused]] const ssize_t written = write(pipe_[1], &byte, 1); // a full pipe is readable
}

} // namespace leasectl

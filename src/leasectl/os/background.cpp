#include "leasectl/os/background.hpp"

#include <atomic>
#include <system_error>
#include <thread>
#include <utility>

#include <cerrno>
#include <csignal>

#include <sys/eventfd.h>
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

Event::Event() : fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
    if (fd_ < 0)
        throw std::system_error(errno, std::generic_category(), "could not create an eventfd");
}

Event::~Event() {
    close(fd_);
}

void Event::set() const {
    eventfd_write(fd_, 1);
}

} // namespace leasectl

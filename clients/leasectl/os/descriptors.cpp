#include "leasectl/os/descriptors.hpp"

#include <cerrno>
#include <system_error>

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

namespace leasectl {

namespace {

void set_flags(const int (&ends)[2], Blocking blocking) {
    for (const int end : ends) {
        fcntl(end, F_SETFD, FD_CLOEXEC);
        if (blocking == Blocking::no)
            fcntl(end, F_SETFL, O_NONBLOCK);
    }
}

} // namespace

void make_pipe(int (&ends)[2], Blocking blocking) {
    if (pipe(ends) != 0)
        throw std::system_error(errno, std::generic_category(), "could not create a pipe");
    set_flags(ends, blocking);
}

void make_socket_pair(int (&ends)[2]) {
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0)
        throw std::system_error(errno, std::generic_category(), "could not create a socket");
    set_flags(ends, Blocking::no);
}

} // namespace leasectl

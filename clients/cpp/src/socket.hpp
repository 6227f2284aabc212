// Inspects and discards what a socket has yet to deliver.
#pragma once

#include <sys/ioctl.h>
#include <sys/socket.h>

namespace pg_lease::detail {

// Makes close() discard the data that the peer has not acknowledged, instead of resending it.
inline void reset_on_close(int socket) {
    const linger no_linger = {.l_onoff = 1, .l_linger = 0};
    setsockopt(socket, SOL_SOCKET, SO_LINGER, &no_linger, sizeof no_linger);
}

// Returns false if the system cannot tell.
inline bool has_unacknowledged_data(int socket) {
    int bytes = 0;
#ifdef SO_NWRITE // This is the name on macOS.
    socklen_t size = sizeof bytes;
    getsockopt(socket, SOL_SOCKET, SO_NWRITE, &bytes, &size);
#else
    ioctl(socket, TIOCOUTQ, &bytes);
#endif
    return bytes > 0;
}

} // namespace pg_lease::detail

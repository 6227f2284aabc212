// Checks over a second connection whether the server is still running a statement. If a pooler or a
// TCP proxy loses the server, it keeps answering keepalives, and the client would wait forever.
#pragma once

#include "leasectl/db/session.hpp"

namespace leasectl {

class PoolerCheck {
public:
    explicit PoolerCheck(ConnectionOptions &options);

    // Starts the check of the next statement. Returns a comment to append to the statement, by
    // which the check finds it in pg_stat_activity.
    std::string start();
    void stop();

    // Does the work that is due, and never blocks. Returns the reason to give up the statement if
    // the server does not run it, or if the check times out. A failure to connect does not show
    // that the first connection is lost.
    std::optional<std::string> advance();

    // The descriptor and the time to wait for before the next call.
    pollfd poll_fd() const { return session_.poll_fd(); }
    Usec next() const;

private:
    Session session_;
    std::string marker_;
    Usec check_at_ = never;
};

} // namespace leasectl

// The exit statuses of leasectl. They follow sysexits.h if it has a matching status. leasectl.1.scd
// lists them.
#pragma once

#include <stdexcept>
#include <string>

#include <cerrno>
#include <csignal>

namespace leasectl {

enum ExitStatus : int {
    exit_ok = 0,
    exit_no = 1,             // nothing was changed, doctor has a warning, or a recorded failure
    exit_usage = 64,         // invalid command line, or an argument that the server refuses
    exit_unavailable = 69,   // no connection, no response, or another server error
    exit_output = 74,        // could not write the output
    exit_not_acquired = 75,  // the lease is not available
    exit_lost = 76,          // the lease was lost while the command ran
    exit_no_permission = 77, // the role lacks a privilege
    exit_timed_out = 124,    // the same as timeout(1)
    exit_not_executable = 126,
    exit_not_found = 127,
    exit_signal = 128,      // plus the number of the signal
    exit_interrupted = 256, // not a real status: leasectl kills itself with INT
    exit_terminated = 257,  // not a real status: leasectl kills itself with TERM
};

// Returns the status after a signal has terminated the command or the wait. After ^C, a shell
// aborts its script only if the program was killed by INT, and not if it exited with a status.
constexpr int ended_by(int signal) {
    return signal == SIGINT ? exit_interrupted : exit_signal + signal;
}

constexpr int status_of_exec_error(int error) {
    return error == ENOENT ? exit_not_found : exit_not_executable;
}

constexpr const char *insufficient_privilege = "42501";
constexpr const char *query_canceled = "57014";
constexpr const char *stale_token = "LEASE";
constexpr const char *not_in_prerequisite_state = "55000";

// Returns the exit status for a server error.
inline int status_of_error(const std::string &sqlstate) {
    if (sqlstate == insufficient_privilege)
        return exit_no_permission;
    return sqlstate.starts_with("22") ? exit_usage : exit_unavailable;
}

// Returns true if the same request would fail again, for example because a function or a privilege
// is missing.
inline bool is_final_error(const std::string &sqlstate) {
    const std::string kind = sqlstate.substr(0, 2);
    return kind == "22" || kind == "42" || kind == "0A";
}

// Makes leasectl exit with this status and message.
struct Failure : std::runtime_error {
    Failure(int exit_status, const std::string &message)
        : std::runtime_error(message), status(exit_status) {}
    int status;
};

} // namespace leasectl

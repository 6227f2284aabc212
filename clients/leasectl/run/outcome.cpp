#include "leasectl/run/outcome.hpp"

#include "leasectl/os/exit_status.hpp"

namespace leasectl {

std::string Outcome::detail() const {
    std::string text =
        "exit status " + std::to_string(status == exit_interrupted ? exit_signal + SIGINT : status);
    if (timed_out)
        text = "timed out, " + text;
    else if (interrupted_by != 0)
        text = "interrupted, " + text;
    return left_processes ? text + ", remaining processes were killed" : text;
}

int Outcome::exit_status(int record) const {
    if (timed_out)
        return exit_timed_out;
    if (status != exit_ok)
        return status;
    if (record == exit_ok || interrupted_by == 0)
        return record;
    return interrupted_by == SIGINT ? exit_interrupted : exit_terminated;
}

} // namespace leasectl

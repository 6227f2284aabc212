#include "leasectl/os/daemons.hpp"

#include "leasectl/os/guard.hpp"

#include <string_view>

#include <unistd.h>

namespace leasectl {

void Daemons::note(const Job &job, Usec give_up_at) {
    if (!job.is_stopping()) // the IDs from an earlier reload may have been reused
        sessions_.clear();
    ProcessIds all;
    for (pid_t pid = all.next(); pid != 0 && boot_now() < give_up_at; pid = all.next()) {
        if (getsid(pid) != pid || !job.is_ancestor_of(pid))
            continue;
        // The guard of a nested run is no daemon, because it exits after its command.
        const std::optional<Process> process = read_process(pid);
        if (process && std::string_view(process->name) != guard_name)
            sessions_.insert(pid);
    }
}

std::map<pid_t, Process> Daemons::running() const {
    std::map<pid_t, Process> found;
    std::set<pid_t> remaining = sessions_;
    ProcessIds all;
    for (pid_t pid = all.next(); pid != 0 && !remaining.empty(); pid = all.next()) {
        const pid_t session = getsid(pid);
        const auto process = remaining.contains(session) ? read_process(pid) : std::nullopt;
        if (process && !process->is_zombie) {
            found.emplace(pid, *process);
            remaining.erase(session);
        }
    }
    return found;
}

} // namespace leasectl

#include "leasectl/os/daemons.hpp"

#include "leasectl/os/guard.hpp"

#include <string_view>

#include <unistd.h>

namespace leasectl {

void Daemons::note(const Job &job) {
    noted_ = running();
    ProcessIds all;
    while (const pid_t pid = all.next()) {
        if (getsid(pid) != pid || !job.is_ancestor_of(pid))
            continue;
        // The guard of a nested run is no daemon, because it exits after its command.
        const std::optional<Process> process = read_process(pid);
        if (process && std::string_view(process->name) != guard_name)
            noted_.emplace(pid, *process);
    }
}

std::map<pid_t, Process> Daemons::running() const {
    std::map<pid_t, Process> found;
    for (const auto &[pid, noted] : noted_) {
        const std::optional<Process> process = read_process(pid);
        if (process && process->started == noted.started && !process->is_zombie)
            found.emplace(pid, *process);
    }
    return found;
}

} // namespace leasectl

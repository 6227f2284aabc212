#include "leasectl/os/random.hpp"

#include "leasectl/os/exit_status.hpp"

#include <sys/random.h>

namespace leasectl {

unsigned long long random_number() {
    unsigned long long chance = 0;
    if (getrandom(&chance, sizeof chance, 0) != static_cast<ssize_t>(sizeof chance))
        throw Failure(exit_unavailable, "could not get random bytes");
    return chance;
}

} // namespace leasectl

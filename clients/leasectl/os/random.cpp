#include "leasectl/os/random.hpp"

#include "leasectl/os/exit_status.hpp"

#include <unistd.h>
#ifdef __APPLE__
#include <sys/random.h>
#endif

namespace leasectl {

unsigned long long random_number() {
    unsigned long long random = 0;
    if (getentropy(&random, sizeof random) != 0)
        throw Failure(exit_unavailable, "could not get random bytes: is getentropy() blocked?");
    return random;
}

} // namespace leasectl

// Random numbers from the kernel.
#pragma once

namespace leasectl {

// Throws Failure if the kernel has none.
unsigned long long random_number();

} // namespace leasectl

// probe.cpp: takes leases with pg_lease.hpp and works, as clients/conformance/README.md
// describes.
#include "many.hpp"
#include "one.hpp"

using namespace probe;

namespace {

void print_numbers(const pg_lease::Options &options) {
    const pg_lease::detail::Timeouts timeouts(options);
    std::string line = "numbers";
    for (const pg_lease::Duration each :
         {timeouts.grace, timeouts.margin(), timeouts.renewal_interval(),
          timeouts.renewal_timeout(),
          pg_lease::Duration(
              pg_lease::detail::renewal_connect_timeout(timeouts.slow_renewal_timeout()))})
        line += " " + std::to_string(each.count());
    print(line);
}

} // namespace

// The thread that still connects over a silent network when the process exits
extern "C" const char *__tsan_default_suppressions() {
    return "race:krb5\nrace:k5crypto\n";
}

// Most scenarios with many jobs end by SIGKILL, so a race must end the probe at once.
extern "C" const char *__tsan_default_options() {
    return "halt_on_error=1";
}

int main(int argc, char **argv) {
    if (argc < 4) {
        std::cerr << "usage: probe MODE NAME TTL [WAIT]\n";
        return 64;
    }
    try {
        ttl = seconds(argv[3]);
        pg_lease::Options options(ttl);
        // NOLINTNEXTLINE(concurrency-mt-unsafe): there is no other thread yet
        if (const char *const keep = std::getenv("PROBE_KEEP"))
            options.keep = seconds(keep);
        if (std::string(argv[1]) == "numbers")
            print_numbers(options);
        else if (std::string(argv[1]) == "many")
            run_many();
        else
            print(outcome_of([&] {
                return hold(argv[2], options, argc > 4 ? argv[4] : nullptr, work_of(argv[1]));
            }));
    } catch (const ForkedChild &) {
        return 0;
    } catch (const std::exception &error) {
        std::cerr << error.what() << '\n';
        return 1;
    }
    return 0;
}

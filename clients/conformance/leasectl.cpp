// leasectl.cpp: prints the timeouts that leasectl derives from a TTL, in the format of a probe's
// `numbers` mode.
#include "leasectl/run/run.hpp"
#include "leasectl/run/tenure.hpp"

#include <cstdlib>
#include <iostream>

int main(int argc, char **argv) {
    if (argc < 4)
        return 64;
    const std::string ttl = std::string(argv[3]) + "s";
    std::string words[] = {"leasectl", "run", "--ttl", ttl, "job", "true"};
    std::vector<char *> arguments;
    for (std::string &word : words)
        arguments.push_back(word.data());
    arguments.push_back(nullptr);
    const leasectl::RunOptions options = leasectl::read_run_options(
        leasectl::read_command_line(static_cast<int>(arguments.size()) - 1, arguments.data()));
    leasectl::Tenure tenure;
    tenure.ttl = options.ttl;
    tenure.grace = options.grace;
    // NOLINTNEXTLINE(concurrency-mt-unsafe): there is one thread
    const char *const connect_timeout = std::getenv("PGCONNECT_TIMEOUT");
    std::cout << "0.000000 numbers " << tenure.grace << ' ' << leasectl::margin(tenure.ttl) << ' '
              << tenure.renew_at() << ' ' << leasectl::renewal_timeout(tenure.ttl) << ' '
              << connect_timeout << "000000\n";
}

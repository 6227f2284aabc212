// leasectl.cpp: prints the times that leasectl uses for a ttl, as a probe does in the mode
// `numbers`.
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
    std::cout << "0.000000 numbers " << tenure.grace << ' ' << tenure.margin() << ' '
              << tenure.renew_at() << ' ' << tenure.patience() << ' ' << connect_timeout
              << "000000\n";
}

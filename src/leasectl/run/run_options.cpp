// The command line of leasectl run.
#include "leasectl/db/arguments.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>

namespace leasectl {

namespace {

constexpr Usec shortest_ttl = second;

Option status_option(const char *name, char letter, int &status) {
    return {name, letter, true, [&status, name](const char *given) {
                const std::string digits = given;
                if (digits.empty() || digits.size() > 3 ||
                    digits.find_first_not_of("0123456789") != std::string::npos ||
                    std::stoi(digits) > 255)
                    throw Failure(exit_usage, "invalid exit status " + quoted(given) + " for --" +
                                                  name + ", use a number from 0 to 255");
                status = std::stoi(digits);
            }};
}

Option wait_option(Usec &wait) {
    return {"wait", 0, true, [&wait](const char *given) {
                const std::optional<Usec> parsed = parse_duration(given);
                if (!parsed && std::string(given) != "forever")
                    throw Failure(exit_usage,
                                  "invalid duration " + quoted(given) +
                                      " for --wait, use for example 30s, 5min or \"forever\"");
                wait = parsed.value_or(never);
            }};
}

void check(const RunOptions &options) {
    if (options.owner_is_shared && options.names.size() > 1)
        throw Failure(exit_usage, "--also and --owner cannot be used together");
#ifndef LIBPQ_HAS_PIPELINING
    if (options.note)
        throw Failure(exit_usage, "--note needs leasectl to be built with libpq 14 or later");
#endif
    if (options.command.size() < 2)
        throw Failure(exit_usage, "the command to run is missing");
    if (options.ttl < shortest_ttl)
        throw Failure(exit_usage, "--ttl is " + format_duration(options.ttl) +
                                      ", but the minimum is " + format_duration(shortest_ttl));
    if (options.grace > options.ttl / 2)
        throw Failure(exit_usage, "--grace is " + format_duration(options.grace) +
                                      ", but the maximum is half of the TTL of " +
                                      format_duration(options.ttl));
}

} // namespace

RunOptions read_run_options(int argc, char **argv) {
    RunOptions options;
    std::optional<Usec> ttl;
    std::optional<Usec> grace;
    std::optional<std::string> owner;
    std::vector<Option> known = connection_options(options.connection);
    known.push_back(duration_option("ttl", ttl));
    known.push_back(wait_option(options.wait));
    known.push_back(duration_option("keep", options.keep));
    known.push_back(duration_option("grace", grace));
    known.push_back(text_option("owner", 0, owner));
    known.push_back(text_option("note", 0, options.note));
    known.push_back(
        {"also", 0, true, [&options](const char *name) { options.names.emplace_back(name); }});
    known.push_back(status_option("conflict-exit-code", 'E', options.conflict_status));
    known.push_back(flag_option("verbose", 'v', options.verbose));
    Operands operands = parse_options(argc, argv, known, 1);
    if (operands.words.empty())
        throw Failure(exit_usage, std::string(lease_operand) + " is missing");
    options.name = operands.words.front();
    options.names.push_back(options.name);
    std::sort(options.names.begin(), options.names.end());
    options.names.erase(std::unique(options.names.begin(), options.names.end()),
                        options.names.end());
    options.command = operands.command;
    options.ttl = ttl.value_or(options.ttl);
    options.grace = grace.value_or(std::min(options.grace, options.ttl / 4));
    options.owner = owner ? *owner : unique_owner();
    options.owner_is_shared = owner.has_value();
    options.connection.verbose = options.verbose;
    check(options);
    default_connect_timeout(std::clamp(options.ttl / 6, 2 * second, 10 * second));
    return options;
}

} // namespace leasectl

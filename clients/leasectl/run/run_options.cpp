// The command line of leasectl run.
#include "leasectl/db/arguments.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/program.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/mistakes.hpp"

#include <algorithm>

namespace leasectl {

namespace {

constexpr Usec min_ttl = second;

// Rejects a number without a unit, because nobody means seconds by "--start 3".
std::string read_start(const CommandLine &line) {
    std::string start = line.text("start").value_or("0");
    if (std::count(start.begin(), start.end(), ':') == 1) // a time of day
        start += ":00";
    const std::optional<std::string> literal = parse_period(start);
    if (!literal || line.lacks_unit("start"))
        throw line.invalid("time", "start", "for example 03:00, 15min or 2d3h");
    return *literal;
}

std::optional<Usec> read_positive(const CommandLine &line, const char *option) {
    const std::optional<Usec> limit = line.duration(option);
    if (limit == 0)
        throw line.invalid("duration", option, "more than 0, or leave the option out");
    return limit;
}

// The server checks the values that leasectl only passes on.
std::optional<OnceOptions> read_once(const CommandLine &line) {
    const bool has_key = line.has("once") || line.has("once-per");
    if (line.has("once") && line.has("once-per"))
        throw Failure(exit_usage, "--once and --once-per cannot be used together");
    for (const char *option : {"zone", "start", "within"})
        if (line.has(option) && !line.has("once-per"))
            throw Failure(exit_usage, std::string("--") + option + " needs --once-per");
    for (const char *option : {"attempts", "retry-after"})
        if (line.has(option) && !has_key)
            throw Failure(exit_usage, std::string("--") + option + " needs --once or --once-per");
    if (!has_key)
        return std::nullopt;
    OnceOptions once = {line.text("once"),
                        line.period("once-per", "15min, 1d, 1week or 1month"),
                        line.text("zone"),
                        read_start(line),
                        line.number("attempts", 1).value_or(1),
                        read_positive(line, "within"),
                        line.duration("retry-after")};
    if (once.retry_after && once.attempts == 1)
        throw Failure(exit_usage, "--retry-after needs --attempts 2 or more");
    if (once.within && once.retry_after >= once.within)
        throw Failure(exit_usage,
                      "--retry-after must be less than --within, or no retry could start");
    return once;
}

// Rejects "--ttl 30 s -- command", while still allowing a lease or a program named "s".
void read_command(const CommandLine &line, RunOptions &options) {
    const auto is_separator = [&line](const char *word) {
        return !line.has_separator && word != nullptr && std::string(word) == "--";
    };
    if (!line.mistake.empty() && (is_separator(line.command[1]) || !find_program(line.command[0])))
        throw Failure(exit_usage, line.mistake);
    options.command = line.command;
    options.may_lack_name = line.has_separator ? line.has_early_separator
                                               : find_program(line.operands.front()).has_value();
    options.has_late_separator =
        std::any_of(line.command.begin(), line.command.end(), is_separator);
}

void check(const RunOptions &options) {
    for (const std::string &name : options.names)
        refuse_line_break("the name", name);
    refuse_line_break("--owner", options.owner);
    if (options.once)
        refuse_unexpanded_key(options.once->key.value_or(""));
    if (options.owner_is_shared && options.names.size() > 1)
        throw Failure(exit_usage, "--also and --owner cannot be used together");
    if (options.ttl < min_ttl)
        throw Failure(exit_usage, "--ttl is " + format_duration(options.ttl) +
                                      ", but the minimum is " + format_duration(min_ttl));
    if (options.grace > options.ttl / 2)
        throw Failure(exit_usage, "--grace is " + format_duration(options.grace) +
                                      ", but the maximum is half of the TTL of " +
                                      format_duration(options.ttl));
}

} // namespace

RunOptions read_run_options(const CommandLine &line) {
    RunOptions options;
    read_command(line, options);
    options.connection = connection_options(line);
    options.name = line.operands.front();
    options.names = line.all("also");
    options.names.push_back(options.name);
    std::sort(options.names.begin(), options.names.end());
    options.names.erase(std::unique(options.names.begin(), options.names.end()),
                        options.names.end());
    options.wait = line.text("wait") == "forever"
                       ? never
                       : line.duration("wait", "30s, 5min or \"forever\"").value_or(0);
    options.keep = line.duration("keep");
    options.timeout = read_positive(line, "timeout").value_or(never);
    options.note = line.text("note");
    options.once = read_once(line);
    options.conflict_status = line.number("conflict-exit-code", 0, 255).value_or(exit_not_acquired);
    options.verbose = line.has("verbose");
    options.ttl = line.duration("ttl").value_or(options.ttl);
    options.grace = line.duration("grace").value_or(default_grace(options.ttl));
    const std::optional<std::string> owner = line.text("owner");
    options.owner = owner ? *owner : unique_owner();
    options.owner_is_shared = owner.has_value();
    options.connection.verbose = options.verbose;
    check(options);
    default_connect_timeout(renewal_connect_timeout(options.ttl));
    return options;
}

} // namespace leasectl

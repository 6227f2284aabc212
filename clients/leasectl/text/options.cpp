#include "leasectl/text/options.hpp"

#include "leasectl/text/duration.hpp"
#include "leasectl/text/help.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>

#include <getopt.h>

namespace leasectl {

namespace {

constexpr int operand_code = 1;
constexpr int first_long_only = 256;

// Other tools have subcommands with these names.
const std::map<std::string, const char *> suggestions = {
    {"list", R"(use "leasectl ls" to list the leases)"},
    {"status", R"(use "leasectl ls" for leases, "leasectl runs" for jobs, or "leasectl doctor")"},
    {"release", R"(use "leasectl break NAME" to force a release, or "leasectl release-all OWNER")"},
    {"acquire", R"(use "leasectl run NAME -- COMMAND" to hold a lease while a command runs)"}};

struct GetoptTables {
    std::string letters = "-:"; // returns operands in order, and ':' for a missing value
    std::vector<option> longs;
    std::map<int, Option> by_code;
};

GetoptTables make_tables(std::vector<Option> options) {
    GetoptTables tables;
    options.insert(options.end(), common_options.begin(), common_options.end());
    int number = first_long_only;
    for (const Option &each : options) {
        const int code = each.letter != 0 ? each.letter : number++;
        const int argument = each.value != nullptr ? required_argument : no_argument;
        tables.by_code[code] = each;
        tables.longs.push_back({each.name, argument, nullptr, code});
        if (each.letter != 0)
            tables.letters += each.letter + std::string(each.value != nullptr ? ":" : "");
    }
    tables.longs.push_back({nullptr, 0, nullptr, 0});
    return tables;
}

// Quotes a misplaced argument, up to the place where a password could begin.
std::string shown(const std::string &word) {
    const std::size_t end = word.find_first_of("=:");
    return quoted(end == std::string::npos ? word : word.substr(0, end + 1) + "...");
}

// Handles an option that is in no table.
CommandLine::Mode mode_of(const std::string &word) {
    if (word == "--help" || word == "-?")
        return CommandLine::Mode::help;
    if (word == "--version" || word == "-V")
        return CommandLine::Mode::version;
    throw Failure(exit_usage, "unknown option " + shown(word));
}

// Checks whether an operand that directly follows an option was meant as part of its value.
void find_mistake(CommandLine &line, const Option &before, const std::string &word) {
    const std::string kind = before.value != nullptr ? before.value : "";
    const std::string joined = line.text(before.name).value_or("") + word;
    const bool is_time = kind == "DURATION" || kind == "PERIOD" || kind == "TIME";
    if (is_time && parse_period(line.text(before.name).value_or("") + " " + word))
        line.mistake = std::string("a duration must be a single argument: write --") + before.name +
                       " " + printable(joined);
    else if (before.letter == 'w' && line.syntax->takes_command && parse_duration(word))
        line.mistake =
            "-w means --no-password: to wait for the lease, write --wait " + printable(word);
}

// Returns true for "--" and for options that the tables have. A word such as -draining counts as a
// value, although -d could take the rest of it.
bool is_option(const GetoptTables &tables, const std::string &word) {
    if (word.starts_with("--")) {
        const std::string start = word.substr(2, word.find('=') - 2);
        return std::any_of(tables.by_code.begin(), tables.by_code.end(),
                           [&start](const auto &each) {
                               return std::string(each.second.name).starts_with(start);
                           });
    }
    if (word.size() < 2 || word[0] != '-')
        return false;
    for (std::size_t at = 1; at < word.size(); at++) {
        const auto found = tables.by_code.find(word[at]);
        if (found == tables.by_code.end())
            return false;
        if (found->second.value != nullptr)
            return word.find_first_not_of("0123456789", at + 1) == std::string::npos;
    }
    return true;
}

// After an unset variable, as in "--once $RELEASE --", getopt_long takes the next word as the
// value.
Failure missing_value(const Option &option, const std::string &word) {
    const std::string name = std::string("--") + option.name;
    return {exit_usage, name + " needs a value, but is followed by " + shown(word) +
                            ": check for an unset variable, or if that is the value, write " +
                            name + "=VALUE"};
}

// Reads the arguments after the first one, up to the subcommand or, if that is known, up to the
// command. Returns the index of the first argument that is left.
int read_options(CommandLine &line, int argc, char **argv) {
    const Syntax syntax = line.syntax != nullptr ? *line.syntax : Syntax();
    const GetoptTables tables = make_tables(syntax.options);
    const Option *before = nullptr;
    optind = 0; // makes getopt_long start again, also on macOS and the BSDs
    opterr = 0;
    while (line.mode == CommandLine::Mode::execute) {
        const int word = std::max(optind, 1); // the current argument, even inside "-vq"
        const int code =
            getopt_long(argc, argv, tables.letters.c_str(), tables.longs.data(), nullptr);
        line.has_separator = code == -1 && word < argc;
        switch (code) {
        case -1:
            return optind;
        case ':':
            throw Failure(exit_usage, std::string(argv[word]) + " needs a value");
        case '?':
            line.mode = mode_of(argv[word]);
            break;
        case operand_code:
            if (before != nullptr && line.syntax != nullptr)
                find_mistake(line, *before, optarg);
            if (line.operands.size() == syntax.operands.size())
                return word;
            line.operands.emplace_back(optarg);
            before = nullptr;
            break;
        default:
            before = &tables.by_code.at(code);
            if (before->value != nullptr && optind > word + 1 && is_option(tables, optarg))
                throw missing_value(*before, optarg);
            line.values[before->name].emplace_back(before->value != nullptr ? optarg : "");
        }
    }
    return argc;
}

const Syntax &find_subcommand(const std::string &name) {
    for (const Syntax &each : subcommands)
        if (each.name == name)
            return each;
    std::string message = "unknown command " + shown(name);
    if (suggestions.contains(name))
        message += std::string("; ") + suggestions.at(name);
    throw Failure(exit_usage, message);
}

void check_operands(const CommandLine &line) {
    const std::vector<Operand> &expected = line.syntax->operands;
    const std::size_t given = line.operands.size();
    if (given < expected.size() && expected[given].meaning != nullptr)
        throw Failure(exit_usage, std::string(expected[given].meaning) + " is missing");
    if (line.syntax->takes_command) {
        if (line.command.front() == nullptr)
            throw Failure(exit_usage, "the command to run is missing: " +
                                          missing_name_hint(line.operands.front()));
    } else if (!line.mistake.empty()) {
        throw Failure(exit_usage, line.mistake);
    } else if (line.command.front() != nullptr) {
        throw Failure(exit_usage,
                      "too many arguments, starting with " + shown(line.command.front()));
    }
}

} // namespace

std::string missing_name_hint(const std::string &name) {
    return shown(name) +
           " was taken as the lease's name; the syntax is: leasectl run NAME -- COMMAND";
}

CommandLine read_command_line(int argc, char **argv) {
    CommandLine line;
    int at = read_options(line, argc, argv);
    if (line.mode != CommandLine::Mode::execute)
        return line;
    if (at >= argc) {
        std::string message = "a command is missing\n" + usage();
        message.pop_back();
        throw Failure(exit_usage, message);
    }
    if (std::string(argv[at]) == "help") {
        line.mode = CommandLine::Mode::help;
        line.syntax = at + 1 < argc ? &find_subcommand(argv[at + 1]) : nullptr;
        return line;
    }
    line.syntax = &find_subcommand(argv[at]);
    at += read_options(line, argc - at, argv + at);
    line.has_early_separator = line.has_separator && line.operands.empty();
    while (at < argc && line.operands.size() < line.syntax->operands.size())
        line.operands.emplace_back(argv[at++]);
    line.command.assign(argv + at, argv + argc + 1);
    if (line.mode == CommandLine::Mode::execute)
        check_operands(line);
    return line;
}

bool CommandLine::lacks_unit(const char *option) const {
    const std::string value = text(option).value_or("0");
    return value != "0" && value.find_first_not_of("0123456789. ") == std::string::npos;
}

std::vector<std::string> CommandLine::all(const char *option) const {
    return has(option) ? values.at(option) : std::vector<std::string>();
}

std::optional<std::string> CommandLine::text(const char *option) const {
    return has(option) ? std::optional(values.at(option).back()) : std::nullopt;
}

std::optional<Usec> CommandLine::duration(const char *option, const char *examples) const {
    const std::optional<Usec> parsed = parse_duration(text(option).value_or(""));
    if (has(option) && !parsed)
        throw invalid("duration", option, std::string("for example ") + examples);
    return parsed;
}

std::optional<std::string> CommandLine::period(const char *option, const char *examples) const {
    std::optional<std::string> parsed = parse_period(text(option).value_or(""));
    if (has(option) && !parsed)
        throw invalid("period", option, std::string("for example ") + examples);
    return parsed;
}

std::optional<int> CommandLine::number(const char *option, int min, int max) const {
    const std::optional<std::string> digits = text(option);
    if (!digits)
        return std::nullopt;
    if (digits->empty() || digits->size() > 9 ||
        digits->find_first_not_of("0123456789") != std::string::npos || std::stoi(*digits) < min ||
        std::stoi(*digits) > max)
        throw invalid("number", option,
                      "a number from " + std::to_string(min) + " to " + std::to_string(max));
    return std::stoi(*digits);
}

Failure CommandLine::invalid(const char *kind, const char *option,
                             const std::string &advice) const {
    return {exit_usage, std::string("invalid ") + kind + " " + quoted(text(option).value_or("")) +
                            " for --" + option + ", use " + advice};
}

} // namespace leasectl

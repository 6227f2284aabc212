// Reads command lines with getopt_long. Each command passes a list of its options.
#pragma once

#include "leasectl/os/clock.hpp"

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace leasectl {

struct Option {
    const char *name;
    char letter; // 0: none
    bool has_value;
    std::function<void(const char *)> take;
};

struct Operands {
    std::vector<std::string> words;
    std::vector<char *> command; // the arguments after the words, and a null pointer
};

// Reads options and operands in any order, up to `most` operands or "--". The rest is the command.
// Skips the first argument, the name of the program. Throws Failure(exit_usage).
Operands parse_options(int argc, char **argv, const std::vector<Option> &options, std::size_t most);

constexpr const char *lease_operand = "the name of a lease";

// Reads the command line of a subcommand. `expected` describes each of its operands for messages.
std::vector<std::string> parse_operands(int argc, char **argv, const std::vector<Option> &options,
                                        const std::vector<std::string> &expected);

Option flag_option(const char *name, char letter, bool &set);
Option text_option(const char *name, char letter, std::optional<std::string> &value);
Option duration_option(const char *name, std::optional<Usec> &value);

} // namespace leasectl

// Reads the command line with getopt_long, using the table in syntax.cpp.
#pragma once

#include "leasectl/os/clock.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/syntax.hpp"

#include <map>
#include <optional>
#include <string>
#include <vector>

namespace leasectl {

struct CommandLine {
    enum class Mode { execute, help, version };

    Mode mode = Mode::execute;
    const Syntax *syntax = nullptr;                         // null only for help and version
    std::map<std::string, std::vector<std::string>> values; // by the long names of the options
    std::vector<std::string> operands;
    std::vector<char *> command;      // the arguments after the operands, and a null pointer
    bool has_separator = false;       // "--" has ended the options
    bool has_early_separator = false; // "--" came before the operands
    std::string mistake;              // the error to show if a word was meant for an option

    bool has(const char *option) const { return values.contains(option); }
    bool lacks_unit(const char *option) const; // its value is a bare number other than 0
    std::vector<std::string> all(const char *option) const;

    // These return the last value of an option, and throw Failure if it is not valid.
    std::optional<std::string> text(const char *option) const;
    std::optional<Usec> duration(const char *option,
                                 const char *examples = "30s, 5min or 1h") const;
    std::optional<std::string> period(const char *option, const char *examples) const; // a literal
    std::optional<int> number(const char *option, int min, int max = 999'999'999) const;

    // Returns the usage error for the last value of an option.
    Failure invalid(const char *kind, const char *option, const std::string &advice) const;
};

// Returns the hint for a user of leasectl run who may have left out the name of the lease.
std::string missing_name_hint(const std::string &name);

// Options and operands may come in any order, up to "--" or the command. Throws Failure.
CommandLine read_command_line(int argc, char **argv);

} // namespace leasectl

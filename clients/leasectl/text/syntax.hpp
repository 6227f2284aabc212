// The commands of leasectl with their options. The parser and the help use this table, and
// completion.bash reads the help.
#pragma once

#include <string>
#include <vector>

namespace leasectl {

struct Option {
    const char *name = "";
    char letter = 0;             // 0: none
    const char *value = nullptr; // its name in the help, which selects the completion; null: a flag
    const char *help = "";
};

struct Operand {
    const char *usage = "";   // in the help
    const char *meaning = ""; // in the message if it is missing; null: it is optional
};

struct Syntax {
    std::string name;
    std::vector<Operand> operands;
    const char *summary = "";
    std::vector<Option> options;
    const char *example = "";
    const char *details = "";
    bool takes_command = false; // after the operands
};

extern const std::vector<Syntax> subcommands;
extern const std::vector<Option> common_options; // may also come before the subcommand

} // namespace leasectl

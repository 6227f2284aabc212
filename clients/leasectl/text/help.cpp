#include "leasectl/text/help.hpp"

namespace leasectl {

namespace {

constexpr std::size_t summary_column = 33;
constexpr std::size_t option_column = 25;

// Puts the explanation at the column, on a line of its own if the term is too long.
std::string entry(const std::string &term, std::size_t column, const std::string &explanation) {
    const std::string gap = term.size() + 4 > column ? "\n" + std::string(column, ' ')
                                                     : std::string(column - term.size() - 2, ' ');
    return "  " + term + gap + explanation + "\n";
}

std::string usage_of(const Syntax &syntax) {
    std::string term = "leasectl " + syntax.name;
    for (const Operand &operand : syntax.operands)
        term += std::string(" ") + operand.usage;
    if (syntax.takes_command)
        term += " [OPTION]... [--] COMMAND [ARGUMENT]...";
    return entry(term, summary_column, syntax.summary);
}

std::string describe(const std::string &title, const std::vector<Option> &options) {
    std::string text = options.empty() ? "" : "\n" + title + ":\n";
    for (const Option &option : options) {
        std::string term = option.letter != 0 ? std::string("-") + option.letter + ", --" : "--";
        term += option.name;
        if (option.value != nullptr)
            term += std::string(" ") + option.value;
        text += entry(term, option_column, option.help);
    }
    return text;
}

std::string describe(const Syntax &syntax) {
    return describe("Options of " + syntax.name, syntax.options) +
           (*syntax.details != '\0' ? "\n" : "") + syntax.details;
}

std::string describe_connection() {
    return describe("Connection options", common_options);
}

} // namespace

std::string usage() {
    std::string text = "Usage:\n";
    for (const Syntax &syntax : subcommands)
        text += usage_of(syntax);
    return text +
           entry("leasectl [COMMAND] --help", summary_column, "show the options (also: -?, help)") +
           entry("leasectl --version", summary_column, "show the version (also: -V)");
}

std::string general_help() {
    std::string text =
        "leasectl runs commands under PostgreSQL leases, and manages those leases.\n\n" + usage();
    for (const Syntax &syntax : subcommands)
        text += describe(syntax);
    return text + describe_connection();
}

std::string help_for(const Syntax &syntax) {
    return "Usage:\n" + usage_of(syntax) + describe(syntax) + describe_connection() +
           "\nExample:\n  leasectl " + syntax.name + " " + syntax.example + "\n";
}

} // namespace leasectl

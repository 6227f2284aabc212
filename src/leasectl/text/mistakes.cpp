#include "leasectl/text/mistakes.hpp"

#include "leasectl/text/log.hpp"

#include <regex>

namespace leasectl {

void refuse_line_break(const std::string &what, const std::string &text) {
    const std::string subject = what + " " + quoted(text);
    if (!text.empty() && text.back() == '\r')
        throw Failure(exit_usage, subject + " ends in a Windows line ending (CR): convert the file "
                                            "that it comes from, for example with dos2unix");
    if (!text.empty() && text.back() == '\n')
        throw Failure(exit_usage, subject + " ends in a line break: remove it");
}

void refuse_unexpanded(const std::string &what, const std::string &text) {
    // The server refuses a longer text, on which std::regex could overflow the stack.
    constexpr std::size_t max_size = 255;
    if (text.find_first_of("$`") == std::string::npos || text.size() > max_size)
        return;
    // $NAME counts only as a word of its own, because class names and hashes also contain "$".
    const std::regex unexpanded(
        R"(\$[({]|`.+`|(^|[-_.:/@ ])v?\$([A-Z_][A-Z0-9_]+|[a-z_][a-z0-9_]{2,})($|[-.:/@ ]))");
    if (std::regex_search(text, unexpanded))
        throw Failure(exit_usage, what + " " + quoted(text) +
                                      " was not expanded, so it would never change: write its "
                                      "value, or call leasectl from a shell, as in sh -c 'exec "
                                      "leasectl ...'");
}

void refuse_line_breaks(const CommandLine &line) {
    for (const std::string &operand : line.operands)
        refuse_line_break("the argument", operand);
}

} // namespace leasectl

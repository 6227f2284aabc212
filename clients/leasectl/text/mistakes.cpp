#include "leasectl/text/mistakes.hpp"

#include "leasectl/os/exit_status.hpp"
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

void refuse_unexpanded_key(const std::string &key) {
    // The server refuses a longer key, on which std::regex could overflow the stack.
    constexpr std::size_t max_size = 255;
    if (key.contains('$') && key.size() <= max_size &&
        std::regex_search(key, std::regex(R"(\$[({]|^\$([A-Z_][A-Z0-9_]*|[a-z_][a-z0-9_]*)$)")))
        throw Failure(exit_usage, "the key " + quoted(key) +
                                      " was not expanded, so it would never change: write its "
                                      "value, or call leasectl from a shell, as in sh -c 'exec "
                                      "leasectl ...'");
}

} // namespace leasectl

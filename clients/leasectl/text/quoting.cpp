#include "leasectl/text/quoting.hpp"

#include "leasectl/text/log.hpp"
#include "leasectl/text/utf8.hpp"

#include <cstdio>
#include <cstring>

namespace leasectl {

namespace {

std::string replaced(const std::string &text, char special, const std::string &by) {
    std::string out;
    for (const char each : text)
        out += each == special ? by : std::string(1, each);
    return out;
}

// Returns the inside of E'...' or $'...'. A shell that lacks this syntax still sees one harmless
// string.
std::string in_octal(const std::string &text) {
    std::string out;
    for (const char each : text) {
        const auto byte = static_cast<unsigned char>(each);
        const bool is_plain = byte >= 0x20 && byte < 0x7f && each != '\'' && each != '\\';
        char piece[8];
        std::snprintf(piece, sizeof piece, is_plain ? "%c" : "\\%03o", byte);
        out += piece;
    }
    return out;
}

} // namespace

std::string shell_word(const std::string &text) {
    if (printable(text) != text || !is_utf8(text))
        return "$'" + in_octal(text) + "'";
    if (text.find_first_of("\"$`\\!") != std::string::npos)
        return "'" + replaced(text, '\'', "'\\''") + "'";
    return quoted(text);
}

std::string shell_operands(const std::vector<std::string> &operands) {
    std::string words;
    bool has_dash = false;
    for (const std::string &operand : operands) {
        words += (words.empty() ? "" : " ") + shell_word(operand);
        has_dash = has_dash || operand.starts_with('-');
    }
    return has_dash ? "-- " + words : words;
}

std::string sql_literal(const std::string &text) {
    // A terminal or psql could take an invalid byte and the quote after it for one character.
    if (!is_utf8(text))
        return "E'" + in_octal(text) + "'";
    const std::string plain = replaced(text, '\'', "''");
    const std::string escaped = printable(replaced(plain, '\\', "\\\\"), "\\u00");
    return (escaped == plain ? "'" : "E'") + escaped + "'";
}

std::string without_password(const std::string &text) {
    const bool may_have_one = strcasestr(text.c_str(), "password=") != nullptr ||
                              text.contains("://") ||
                              text.find('@', text.find(':')) != std::string::npos;
    return may_have_one ? text.substr(0, text.find_first_of("=:") + 1) + "..." : text;
}

} // namespace leasectl

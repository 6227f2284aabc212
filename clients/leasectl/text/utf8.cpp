#include "leasectl/text/utf8.hpp"

namespace leasectl {

std::size_t sequence_length(const std::string &text, std::size_t at) {
    const auto byte = [&](std::size_t i) {
        return i < text.size() ? static_cast<unsigned char>(text[i]) : 0U;
    };
    const unsigned first = byte(at);
    if (first < 0x80)
        return 1;
    const std::size_t length = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
    if (first < 0xc2 || first > 0xf4)
        return 0;
    for (std::size_t i = 1; i < length; i++)
        if ((byte(at + i) & 0xc0U) != 0x80)
            return 0;
    const unsigned next = byte(at + 1);
    const bool overlong = (first == 0xe0 && next < 0xa0) || (first == 0xf0 && next < 0x90);
    const bool too_far = (first == 0xed && next >= 0xa0) || (first == 0xf4 && next >= 0x90);
    return overlong || too_far ? 0 : length;
}

bool is_utf8(const std::string &text) {
    for (std::size_t at = 0; at < text.size();) {
        const std::size_t length = sequence_length(text, at);
        if (length == 0)
            return false;
        at += length;
    }
    return true;
}

} // namespace leasectl

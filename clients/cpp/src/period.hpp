// Recognizes a key for `once` that was plainly meant as a period, such as "daily" or "1h 30m".
// Invariant: it accepts the same keys as the other libraries. They use a regular expression, but
// including <regex> would slow down the application's build.
#pragma once

#include <algorithm>
#include <initializer_list>
#include <string>
#include <string_view>

namespace pg_lease::detail {

inline bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words) {
    return std::find(words.begin(), words.end(), word) != words.end();
}

// Removes up to `limit` of these characters from the start of the text, and returns them.
inline std::string_view consume(std::string_view &text, std::string_view characters,
                                std::size_t limit = std::string_view::npos) {
    const auto prefix = text.substr(0, std::min(limit, text.find_first_not_of(characters)));
    text.remove_prefix(prefix.size());
    return prefix;
}

// Removes a number and its unit, such as "1.5 h". Returns false if the text starts differently.
inline bool consume_duration(std::string_view &text) {
    constexpr std::string_view digits = "0123456789";
    if (consume(text, digits, 5).empty())
        return false;
    if (consume(text, ".", 1) == "." && consume(text, digits).empty())
        return false;
    consume(text, " ", 1);
    const std::string_view unit = consume(text, "abcdefghijklmnopqrstuvwxyz");
    consume(text, " ", 1);
    return is_one_of(unit, {"s",     "sec",    "secs",    "second", "seconds", "m",    "min",
                            "mins",  "minute", "minutes", "h",      "hr",      "hrs",  "hour",
                            "hours", "d",      "day",     "days",   "w",       "week", "weeks",
                            "mon",   "mons",   "month",   "months", "y",       "year", "years"});
}

inline bool looks_like_period(std::string key) {
    for (char &byte : key) // std::tolower would depend on the locale.
        if (byte >= 'A' && byte <= 'Z')
            byte += 'a' - 'A';
    if (key.size() >= 5 && key.find_first_not_of("0123456789abcdef") == std::string::npos)
        return false; // A key such as 1234d could be a commit hash.
    std::string_view rest = key;
    for (int count = 0; count < 3 && consume_duration(rest); count++)
        if (rest.empty())
            return true;
    std::string_view word = key;
    consume(word, "@", 1);
    return is_one_of(word, {"hourly", "daily", "nightly", "weekly", "monthly", "quarterly",
                            "yearly", "annually"});
}

} // namespace pg_lease::detail

#include "leasectl/text/duration.hpp"

#include <algorithm>
#include <cctype>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace leasectl {

namespace {

constexpr double max_seconds = 100.0 * 365 * 86400; // seconds
constexpr double max_months = 1200;

struct Span {
    double seconds = 0;
    double months = 0;
};

struct Unit {
    const char *names = ""; // each between spaces
    Span span;
};

constexpr Unit units[] = {{" us usec usecs microsecond microseconds ", {1e-6}},
                          {" ms msec msecs millisecond milliseconds ", {1e-3}},
                          {" s sec secs second seconds ", {1}},
                          {" m min mins minute minutes ", {60}},
                          {" h hr hrs hour hours ", {3600}},
                          {" d day days ", {86400}},
                          {" w wk wks week weeks ", {7 * 86400}},
                          {" mo mon mons month months ", {0, 1}},
                          {" y yr yrs year years ", {0, 12}}};

char lower(char letter) {
    return letter >= 'A' && letter <= 'Z' ? static_cast<char>(letter - 'A' + 'a') : letter;
}

std::optional<Span> span_of(std::string name) {
    if (name == "M") // a month for systemd, a minute for PostgreSQL
        return std::nullopt;
    std::transform(name.begin(), name.end(), name.begin(), lower);
    for (const Unit &unit : units)
        if (std::strstr(unit.names, (" " + name + " ").c_str()) != nullptr)
            return unit.span;
    return std::nullopt;
}

void skip_spaces(const char *&at) {
    while (std::isspace(static_cast<unsigned char>(*at)))
        at++;
}

// Reads a number. Rejects signs, exponents and words, which strtod would accept.
std::optional<double> read_number(const char *&at) {
    std::string digits;
    while (std::isdigit(static_cast<unsigned char>(*at)) || *at == '.')
        digits += *at++;
    char *end = nullptr;
    const double value = std::strtod(digits.c_str(), &end);
    if (digits.empty() || digits == "." || *end != '\0')
        return std::nullopt;
    return value;
}

// Reads the rest of HH:MM:SS, and returns seconds. Two fields could mean hours or minutes.
std::optional<double> read_clock(const char *&at, double hours) {
    double total = hours;
    for (int field = 0; field < 2; field++) {
        const std::optional<double> number = *at == ':' ? read_number(++at) : std::nullopt;
        if (!number || *number >= 60)
            return std::nullopt;
        total = total * 60 + *number;
    }
    return total;
}

// Rewrites a duration of ISO 8601 with plain units. There, M means months before the T.
std::string without_iso(const std::string &text) {
    if (text.empty() || lower(text.front()) != 'p' ||
        std::strchr("ymwdhs", lower(text.back())) == nullptr)
        return text;
    std::string plain;
    bool is_time = false;
    for (const char each : text.substr(1)) {
        if (lower(each) == 't' && !is_time) {
            is_time = true;
            plain += ' ';
        } else if (lower(each) == 'm') {
            plain += is_time ? "min " : "mon ";
        } else {
            plain += each;
        }
    }
    return plain;
}

std::optional<Span> parse_span(const std::string &text) {
    const std::string plain = without_iso(text);
    Span total;
    int parts = 0;
    const char *at = plain.c_str();
    for (skip_spaces(at); *at != '\0'; skip_spaces(at), parts++) {
        std::optional<double> number = read_number(at);
        std::string name;
        if (number && *at == ':') {
            number = read_clock(at, *number);
            name = "seconds";
        }
        skip_spaces(at);
        while (std::isalpha(static_cast<unsigned char>(*at)))
            name += *at++;
        if (name.empty() && *at == '\0' && parts == 0)
            name = "s";
        const std::optional<Span> unit = span_of(name);
        if (!number || !unit)
            return std::nullopt;
        total.seconds += *number * unit->seconds;
        total.months += *number * unit->months;
    }
    const bool is_valid = parts > 0 && total.seconds <= max_seconds && total.months <= max_months &&
                          total.months == std::floor(total.months);
    return is_valid ? std::optional(total) : std::nullopt;
}

Usec microseconds_of(const Span &span) {
    return static_cast<Usec>(std::llround(span.seconds * second));
}

} // namespace

std::optional<Usec> parse_duration(const std::string &text) {
    const std::optional<Span> span = parse_span(text);
    if (!span || span->months > 0)
        return std::nullopt;
    return microseconds_of(*span);
}

std::optional<std::string> parse_period(const std::string &text) {
    constexpr Usec day = 86400 * second;
    const std::optional<Span> span = parse_span(text);
    if (!span)
        return std::nullopt;
    const Usec time = microseconds_of(*span);
    return std::to_string(std::lround(span->months)) + " months " + std::to_string(time / day) +
           " days " + interval_literal(time % day);
}

Usec read_seconds(const std::string &number) {
    const double seconds = std::strtod(number.c_str(), nullptr);
    return static_cast<Usec>(std::clamp(seconds, -1000 * max_seconds, 1000 * max_seconds) * second);
}

std::string format_duration(Usec duration) {
    char text[64];
    const Usec seconds = duration / second;
    // From this value on, %.3g would print 1e+03 ms.
    if (duration < 999500)
        std::snprintf(text, sizeof text, "%.3g ms", static_cast<double>(duration) / millisecond);
    else if (seconds < 60)
        std::snprintf(text, sizeof text, "%.3g s", static_cast<double>(duration) / second);
    else if (seconds < 3600)
        std::snprintf(text, sizeof text, "%d min %d s", static_cast<int>(seconds / 60),
                      static_cast<int>(seconds % 60));
    else if (seconds < 86400)
        std::snprintf(text, sizeof text, "%d h %d min", static_cast<int>(seconds / 3600),
                      static_cast<int>(seconds % 3600 / 60));
    else
        std::snprintf(text, sizeof text, "%d d %d h", static_cast<int>(seconds / 86400),
                      static_cast<int>(seconds % 86400 / 3600));
    return text;
}

std::string interval_literal(Usec duration) {
    return std::to_string(duration) + " microseconds";
}

} // namespace leasectl

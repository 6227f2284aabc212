// Parses durations on the command line, such as 30s, 1.5min, 1h30m, 2 (seconds), PT30S or 00:00:30.
#pragma once

#include "leasectl/os/clock.hpp"

#include <optional>
#include <string>

namespace leasectl {

// Returns nothing if the text is not a duration, or if the duration is longer than a hundred years.
std::optional<Usec> parse_duration(const std::string &text);

// Also reads months and years, whose length varies. Returns an interval literal.
std::optional<std::string> parse_period(const std::string &text);

// Reads a number of seconds that the server has sent. Caps it at 100,000 years.
Usec read_seconds(const std::string &number);

// Returns the duration formatted for a message: 250 ms, 2.5 s, 3 min 20 s, 2 d 4 h.
std::string format_duration(Usec duration);

// Returns an interval literal that does not depend on the settings of the server.
std::string interval_literal(Usec duration);

} // namespace leasectl

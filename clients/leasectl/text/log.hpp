// Writes messages to standard error, one line each.
// Invariant: a blocked standard error (^S, a pager, a full pipe, a slow disk) does not delay the
// caller for long. Otherwise a lease could expire.
#pragma once

#include <cstdint>
#include <string>

namespace leasectl {

void say(const std::string &message);

// Waits a moment for the last lines to be written. Call it before the process exits.
void flush_log();

// Collects what libraries print to the stream `stderr` in this thread.
class StderrCapture {
public:
    StderrCapture();
    ~StderrCapture();
    StderrCapture(const StderrCapture &) = delete;
    StderrCapture &operator=(const StderrCapture &) = delete;

    const std::string &text() const { return text_; }

private:
    std::string text_;
};

// Joins several lines, and replaces control characters by \xNN.
std::string one_line(const char *message);

// Replaces control characters by \xNN, because a terminal would interpret them.
std::string printable(const std::string &text, const char *escape = "\\x");

std::string quoted(const std::string &text);

std::string counted(std::uint64_t count, const std::string &noun); // "1 run", "2 runs"

} // namespace leasectl

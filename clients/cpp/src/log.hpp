// Collects warnings, and writes them to the application's log function or to std::cerr.
// Invariant: add() never waits for the log function, and each topic gets at most one line per
// log_interval.
#pragma once

#include "signal.hpp"

#include <iostream>
#include <map>

namespace pg_lease::detail {

// Any thread may call add(). The writer thread of Events calls write(), and so do threads of the
// application, which can afford to block. mutex_ protects topics_, and writing_ protects function_
// and is held while it runs.
class Log {
public:
    explicit Log(std::function<void(const std::string &)> function)
        : is_per_call_(function), function_(std::move(function)) {}

    void add(const std::string &topic, const std::string &line) {
        const std::lock_guard guard(mutex_);
        if (Topic &known = topics_[topic]; known.count++ == 0)
            known.line = line;
    }

    // Writes the lines that are due at that time. Returns when the next one is due.
    Instant write(Instant time = now()) {
        const std::lock_guard guard(writing_);
        std::vector<std::string> lines;
        const Instant next = take_lines(time, lines);
        for (const std::string &line : lines)
            write_line(line);
        return next;
    }

    // Flushes and drops the log function of a call, which may refer to the caller's stack. Later
    // lines go to std::cerr.
    void end_call() {
        if (!is_per_call_)
            return;
        const std::lock_guard guard(writing_);
        write(never);
        function_ = nullptr;
    }

private:
    struct Topic {
        std::string line; // This is the first unwritten line. Later ones are only counted.
        long count = 0;
        Instant muted_until = 0s;
    };

    Instant take_lines(Instant time, std::vector<std::string> &lines) {
        const std::lock_guard guard(mutex_);
        Instant next = never;
        for (auto each = topics_.begin(); each != topics_.end();) {
            Topic &topic = each->second;
            if (time >= topic.muted_until && topic.count == 0) {
                each = topics_.erase(each);
                continue;
            }
            if (time >= topic.muted_until) {
                const std::string more =
                    " (and " + std::to_string(topic.count - 1) + " more like it)";
                lines.push_back(topic.count > 1 ? topic.line + more : topic.line);
                topic = {"", 0, now() + log_interval};
            }
            if (topic.count > 0)
                next = std::min(next, topic.muted_until);
            ++each;
        }
        return next;
    }

    void write_line(const std::string &line) const {
        try {
            if (function_)
                return function_(line);
        } catch (const std::exception &) { // The line goes to std::cerr instead.
        }
        std::cerr << "pg_lease: " + line + "\n";
    }

    const bool is_per_call_;
    std::recursive_mutex writing_; // It is recursive because the function may call the library.
    std::function<void(const std::string &)> function_;
    std::mutex mutex_;
    std::map<std::string, Topic> topics_;
};

} // namespace pg_lease::detail

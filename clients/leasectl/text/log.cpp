#include "leasectl/text/log.hpp"

#include "leasectl/os/background.hpp"
#include "leasectl/os/timeouts.hpp"

#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <deque>
#include <mutex>

#include <poll.h>
#include <unistd.h>

namespace leasectl {

namespace {

using std::chrono::microseconds;

constexpr std::size_t max_lines = 100;

// Writes the line in one call if possible, so that the lines of several programs do not mix.
// Returns when the line is written or when standard error has failed.
void write_line(const std::string &line) {
    for (std::size_t done = 0; done < line.size();) {
        const ssize_t written = write(STDERR_FILENO, line.data() + done, line.size() - done);
        pollfd output = {STDERR_FILENO, POLLOUT, 0};
        if (written > 0)
            done += static_cast<std::size_t>(written);
        else if (errno != EAGAIN || poll(&output, 1, -1) < 0)
            return;
    }
}

// A bounded queue of lines for standard error. Any thread may add lines, and a background thread
// writes them and exits when the queue is empty. mutex_ protects all fields.
class Lines {
public:
    // Waits until the line is written, so that it precedes the caller's next output, but only for
    // log_write_timeout. Drops the line if the queue is full.
    void add(const std::string &line) {
        std::unique_lock<std::mutex> lock(mutex_);
        if (lines_.size() >= max_lines)
            return;
        lines_.push_back(line);
        if (!has_writer_)
            has_writer_ = run_in_background([this] { write_all(); });
        if (has_writer_ && !is_stuck_)
            is_stuck_ = !empty_.wait_for(lock, microseconds(log_write_timeout),
                                         [this] { return lines_.empty(); });
    }

    void finish() {
        std::unique_lock<std::mutex> lock(mutex_);
        if (has_writer_) {
            empty_.wait_for(lock, microseconds(exit_timeout), [this] { return lines_.empty(); });
            return;
        }
        lock.unlock();
        write_all(); // in case the system could not start a thread
    }

private:
    void write_all() {
        std::unique_lock<std::mutex> lock(mutex_);
        while (!lines_.empty()) {
            const std::string line = lines_.front();
            lock.unlock();
            write_line(line);
            lock.lock();
            lines_.pop_front();
        }
        has_writer_ = false;
        is_stuck_ = false;
        empty_.notify_all();
    }

    std::mutex mutex_;
    std::condition_variable empty_;
    std::deque<std::string> lines_;
    bool has_writer_ = false;
    bool is_stuck_ = false; // standard error is blocked, and callers do not wait for it
};

Lines &lines() {
    static Lines all;
    return all;
}

thread_local std::string *capture = nullptr;

#ifdef __GLIBC__
// Receives what libraries write to the stream `stderr`. leasectl itself does not use the stream.
ssize_t on_stderr_write(void *, const char *text, std::size_t size) {
    if (capture != nullptr)
        capture->append(text, size);
    else if (write(STDERR_FILENO, text, size) < 0)
        return 0;
    return static_cast<ssize_t>(size);
}

void replace_stderr() {
    cookie_io_functions_t functions = {};
    functions.write = on_stderr_write;
    FILE *const stream = fopencookie(nullptr, "w", functions);
    if (stream == nullptr)
        return;
    std::setvbuf(stream, nullptr, _IONBF, 0);
    stderr = stream;
}
#else
// Only glibc lets a program replace the stream. Here libpq writes directly to standard error.
void replace_stderr() {}
#endif

std::once_flag replaced;

} // namespace

void say(const std::string &message) {
    lines().add("leasectl: " + message + "\n");
}

void flush_log() {
    lines().finish();
}

StderrCapture::StderrCapture() {
    std::call_once(replaced, replace_stderr);
    capture = &text_;
}

StderrCapture::~StderrCapture() {
    capture = nullptr;
}

std::string one_line(const char *message) {
    std::string line(message != nullptr ? message : "");
    while (!line.empty() && line.back() == '\n')
        line.pop_back();
    // A line that begins with a tab continues the line before.
    for (std::size_t at = line.find('\n'); at != std::string::npos; at = line.find('\n'))
        line.compare(at, 2, "\n\t") == 0 ? line.replace(at, 2, " ") : line.replace(at, 1, "; ");
    return printable(line);
}

std::string printable(const std::string &text, const char *escape) {
    std::string out;
    for (std::size_t i = 0; i < text.size(); i++) {
        const auto byte = static_cast<unsigned char>(text[i]);
        // C1 controls are c2 80 to c2 9f in UTF-8.
        const bool c1 = byte == 0xc2 && (static_cast<unsigned char>(text[i + 1]) & 0xe0U) == 0x80;
        if (byte >= 0x20 && byte != 0x7f && !c1) {
            out += text[i];
            continue;
        }
        char escaped[8];
        const unsigned code = c1 ? static_cast<unsigned char>(text[++i]) : byte;
        std::snprintf(escaped, sizeof escaped, "%s%02x", escape, code);
        out += escaped;
    }
    return out;
}

std::string quoted(const std::string &text) {
    return "\"" + printable(text) + "\"";
}

std::string counted(std::uint64_t count, const std::string &noun) {
    return std::to_string(count) + " " + noun + (count == 1 ? "" : "s");
}

} // namespace leasectl

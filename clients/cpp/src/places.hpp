// Paces the waiters that poll with a place in the server's queue, and reads their responses.
// doc/internals/waiting.md has the protocol.
// Invariant: a Place exists from before a waiter's first poll until it has stopped waiting and has
// tried to remove its place.
#pragma once

#include "in_progress.hpp"
#include "recovery.hpp"

namespace pg_lease::detail {

// Returns the next multiple of the step, so that the polls of a process can share a statement.
inline Instant next_tick(std::chrono::nanoseconds step) {
    return std::chrono::ceil<Duration>((now() / step + 1) * step);
}

// Converts the response to poll_all into that of an attempt with a position.
inline Response read_poll_all(Response response) {
    if (response.is_ok() && !response.cells.at(2).empty())
        response.position = std::stoi(response.cells[2]);
    return with_recovery_end(std::move(response));
}

// Does the same for each of the `count` waiters of a poll_each.
inline std::vector<Response> read_poll_each(Response response, std::size_t count) {
    response = with_recovery_end(std::move(response));
    const std::vector<std::string> cells = std::exchange(response.cells, {});
    std::vector<Response> responses(count, response);
    if (!response.is_ok())
        return responses;
    const std::vector<std::string> tokens = elements(cells.at(1));
    const std::vector<std::string> positions = elements(cells.at(2));
    for (std::size_t i = 0; i < count; i++) {
        responses[i].value = tokens.at(i) == "0" ? "" : tokens[i];
        responses[i].position = std::stoi(positions.at(i));
    }
    return responses;
}

// The place that one waiter may have on the server. Only the waiter's thread uses it.
class Place {
public:
    explicit Place(InProgress &places) : entry_(places) {}

    Instant next_poll() const { return next_poll_; }

    // Schedules the next poll, which comes sooner near the front of a queue that moves. The
    // position is 0 if the server could not keep the place.
    void update(int position) {
        position = std::max(position, 1);
        if (std::exchange(position_, position) != position)
            moved_at_ = now();
        const Duration wanted = position * std::clamp((now() - moved_at_) / poll_age_divisor,
                                                      min_poll_delay, poll_interval);
        std::chrono::nanoseconds step = max_poll_step;
        while (step > wanted && step > min_poll_step)
            step /= 2;
        next_poll_ = next_tick(step);
    }

private:
    InProgress::Entry entry_;
    int position_ = 0;
    Instant moved_at_ = 0s;
    Instant next_poll_ = 0s;
};

} // namespace pg_lease::detail

// A TCP relay in front of the test's server. It delays the end of each connection by 0.4 s, and can
// make one connection hang or pause.
#pragma once

#include "database.hpp"

#include <arpa/inet.h>

class Relay {
public:
    // Starts no thread yet, so that the test can still fork.
    explicit Relay(pg_lease::Duration latency = 0s) : latency_(latency) {
        socklen_t size = sizeof own_;
        BOOST_REQUIRE(bind(listener_, reinterpret_cast<sockaddr *>(&own_), size) == 0);
        getsockname(listener_, reinterpret_cast<sockaddr *>(&own_), &size);
        listen(listener_, 10);
    }

    std::string settings() const {
        return "host=127.0.0.1 port=" + std::to_string(ntohs(own_.sin_port));
    }

    // The first connection that carries the text `hang_at` forwards nothing from then on.
    void start(int port, const std::string &hang_at = "") const {
        hang_->text = hang_at;
        std::thread([listener = listener_, hang = hang_, pause = pause_, latency = latency_, port] {
            for (int near = 0; (near = accept(listener, nullptr, nullptr)) >= 0;)
                std::thread(pass_on, near, address(port), hang, pause, latency).detach();
        }).detach();
    }

    bool has_hung() const { return hang_->has_begun; }

    // Holds back the next data that contains the text, in either direction, while the action runs.
    void pause_at(const std::string &text, const std::function<void()> &action) const {
        const std::lock_guard guard(pause_->mutex);
        pause_->text = text;
        pause_->action = action;
    }

private:
    struct Pause {
        std::mutex mutex;
        std::string text;
        std::function<void()> action;

        void run_at(std::string_view bytes) {
            std::unique_lock lock(mutex);
            if (!action || !bytes.contains(text))
                return;
            const auto due = std::exchange(action, nullptr);
            lock.unlock();
            due();
        }
    };

    struct Hang {
        std::string text;
        std::atomic<bool> has_begun{false};

        bool begins_at(std::string_view bytes) {
            return !text.empty() && bytes.contains(text) && !has_begun.exchange(true);
        }
    };

    static sockaddr_in address(int port) {
        return {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
    }

    static void pass_on(int near, sockaddr_in server, const std::shared_ptr<Hang> &hang,
                        const std::shared_ptr<Pause> &pause, pg_lease::Duration latency) {
        pollfd ends[] = {{near, POLLIN, 0}, {socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0}};
        bool is_open =
            connect(ends[1].fd, reinterpret_cast<sockaddr *>(&server), sizeof server) == 0;
        while (is_open && poll(ends, 2, -1) > 0) {
            const int from = ends[0].revents != 0 ? 0 : 1;
            char bytes[8192];
            const ssize_t count = read(ends[from].fd, bytes, sizeof bytes);
            if (count > 0 && hang->begins_at(std::string_view(bytes, count)))
                return; // Both sockets stay open.
            if (count > 0)
                pause->run_at(std::string_view(bytes, count));
            std::this_thread::sleep_for(latency);
            is_open = count > 0 && send(ends[1 - from].fd, bytes, count, MSG_NOSIGNAL) == count;
        }
        std::this_thread::sleep_for(400ms);
        for (const pollfd &end : ends)
            close(end.fd);
    }

    pg_lease::Duration latency_; // It applies in each direction.
    int listener_ = socket(AF_INET, SOCK_STREAM, 0);
    sockaddr_in own_ = address(0);
    std::shared_ptr<Hang> hang_ = std::make_shared<Hang>();
    std::shared_ptr<Pause> pause_ = std::make_shared<Pause>();
};

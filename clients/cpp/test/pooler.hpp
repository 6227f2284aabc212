// A real pgbouncer before the test's server. A cancel request through it takes 0.4 s.
#pragma once

#include "database.hpp"

#include <filesystem>
#include <fstream>

#include <arpa/inet.h>
#include <sys/wait.h>

class Pooler {
public:
    // Starts no thread yet, so that the test can still fork.
    Pooler() {
        sockaddr_in own = address(0);
        socklen_t size = sizeof own;
        BOOST_REQUIRE(bind(relay_, reinterpret_cast<sockaddr *>(&own), size) == 0);
        getsockname(relay_, reinterpret_cast<sockaddr *>(&own), &size);
        listen(relay_, 10);
        BOOST_REQUIRE(mkdtemp(folder_.data()) != nullptr);
        permissions(std::filesystem::path(folder_), std::filesystem::perms::all);
        const std::string settings = folder_ + "/settings";
        std::ofstream(settings) << "[databases]\n* = host=127.0.0.1 user=postgres port="
                                << ntohs(own.sin_port) << "\n[pgbouncer]\nauth_type = any\n"
                                << "pool_mode = transaction\nunix_socket_dir = " << folder_
                                << (getuid() == 0 ? "\nuser = nobody\n" : "\n");
        process_ = fork();
        if (process_ == 0)
            std::_Exit(execl("/usr/sbin/pgbouncer", "pgbouncer", settings.c_str(), nullptr));
        const std::string console = this->settings() + " dbname=pgbouncer"; // needs no server
        eventually([&] { return PQping(console.c_str()) == PQPING_OK; });
    }
    ~Pooler() {
        kill(process_, SIGKILL);
        std::filesystem::remove_all(folder_);
    }
    Pooler(const Pooler &) = delete;
    Pooler &operator=(const Pooler &) = delete;

    std::string settings() const { return "port=6432 host=" + folder_; }

    void relay_to(int port) const {
        std::thread([relay = relay_, port] {
            for (int near = 0; (near = accept(relay, nullptr, nullptr)) >= 0;)
                std::thread(pass_on, near, address(port)).detach();
        }).detach();
    }

private:
    static sockaddr_in address(int port) {
        return {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
    }

    static void pass_on(int near, sockaddr_in server) {
        pollfd ends[] = {{near, POLLIN, 0}, {socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0}};
        bool is_open =
            connect(ends[1].fd, reinterpret_cast<sockaddr *>(&server), sizeof server) == 0;
        while (is_open && poll(ends, 2, -1) > 0) {
            const int from = ends[0].revents != 0 ? 0 : 1;
            char bytes[8192];
            const ssize_t count = read(ends[from].fd, bytes, sizeof bytes);
            is_open = count > 0 && send(ends[1 - from].fd, bytes, count, MSG_NOSIGNAL) == count;
        }
        std::this_thread::sleep_for(400ms);
        for (const pollfd &end : ends)
            close(end.fd);
    }

    int relay_ = socket(AF_INET, SOCK_STREAM, 0);
    std::string folder_ = "/tmp/pooler.XXXXXX";
    pid_t process_ = 0;
};

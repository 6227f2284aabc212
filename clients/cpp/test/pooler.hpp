// A real pgbouncer before the test's server. A cancel request through it takes 0.4 s.
#pragma once

#include "relay.hpp"

#include <filesystem>
#include <fstream>

#include <sys/wait.h>

class Pooler {
public:
    // Starts no thread yet, so that the test can still fork.
    Pooler() {
        BOOST_REQUIRE(mkdtemp(folder_.data()) != nullptr);
        permissions(std::filesystem::path(folder_), std::filesystem::perms::all);
        const std::string settings = folder_ + "/settings";
        std::ofstream(settings) << "[databases]\n* = user=postgres " << relay_.settings()
                                << "\n[pgbouncer]\nauth_type = any\n"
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

    void relay_to(int port) const { relay_.start(port); }

private:
    Relay relay_;
    std::string folder_ = "/tmp/pooler.XXXXXX";
    pid_t process_ = 0;
};

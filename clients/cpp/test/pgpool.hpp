// A real Pgpool in front of two servers, which balances reads between them.
#pragma once

#include "database.hpp"

#include <filesystem>
#include <fstream>

#include <sys/wait.h>

class Pgpool {
public:
    Pgpool(const std::string &first_port, const std::string &second_port) {
        BOOST_REQUIRE(mkdtemp(folder_.data()) != nullptr);
        const std::string settings = folder_ + "/settings";
        std::ofstream file(settings);
        for (const char *const place : {"socket_dir", "pcp_socket_dir", "logdir"})
            file << place << " = '" << folder_ << "'\n";
        file << "pid_file_name = '" << folder_ << "/pid'\n"
             << "listen_addresses = ''\npcp_listen_addresses = ''\npool_passwd = ''\n"
             << "num_init_children = 4\nsr_check_user = 'postgres'\n"
             << "backend_hostname0 = '127.0.0.1'\nbackend_port0 = " << first_port << '\n'
             << "backend_hostname1 = '127.0.0.1'\nbackend_port1 = " << second_port << '\n'
             << "backend_weight0 = 1\nbackend_weight1 = 1\n";
        file.close();
        process_ = fork();
        if (process_ == 0)
            std::_Exit(execl("/usr/sbin/pgpool", "pgpool", "-n", "-f", settings.c_str(), "-F",
                             "/dev/null", nullptr));
        eventually([&] { return PQping(("port=9999 host=" + folder_).c_str()) == PQPING_OK; });
    }
    ~Pgpool() {
        kill(process_, SIGINT);
        waitpid(process_, nullptr, 0);
        std::filesystem::remove_all(folder_);
    }
    Pgpool(const Pgpool &) = delete;
    Pgpool &operator=(const Pgpool &) = delete;

    // Its port is 9999.
    const std::string &host() const { return folder_; }

private:
    std::string folder_ = "/tmp/pgpool.XXXXXX";
    pid_t process_ = 0;
};

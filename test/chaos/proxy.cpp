// The network nemesis: a proxy between the clients and the server that cuts and freezes
// connections. Freezing delays the data, which may arrive after the client has stopped waiting.
#include "nemesis.hpp"

#include <cstdlib>
#include <cstring>
#include <list>
#include <stdexcept>
#include <vector>

#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

namespace chaos {

namespace {

// There is no queue: a socket is read again only after its previous data has been forwarded.
struct Connection {
    int sockets[2]; // client, server
    Usec frozen_until = 0;

    bool forward(int from) const {
        char bytes[16384];
        const ssize_t received = read(sockets[from], bytes, sizeof(bytes));
        for (ssize_t done = 0; done < received;) {
            const ssize_t written = write(sockets[1 - from], bytes + done, received - done);
            if (written <= 0)
                return false;
            done += written;
        }
        return received > 0;
    }
    void cut() const {
        close(sockets[0]);
        close(sockets[1]);
    }
};

sockaddr_un address_in(const std::string &directory) {
    sockaddr_un address = {};
    address.sun_family = AF_UNIX;
    const std::string path = directory + "/.s.PGSQL." + std::getenv("PGPORT");
    path.copy(address.sun_path, sizeof(address.sun_path) - 1);
    return address;
}

class Proxy {
public:
    explicit Proxy(NemesisContext &context) : context_(context) {
        const std::string directory = std::string(std::getenv("PGHOST")) + "/proxy";
        mkdir(directory.c_str(), 0700);
        const sockaddr_un address = address_in(directory);
        unlink(address.sun_path);
        listener_ = socket(AF_UNIX, SOCK_STREAM, 0);
        if (bind(listener_, reinterpret_cast<const sockaddr *>(&address), sizeof(address)) != 0 ||
            listen(listener_, 20) != 0)
            throw std::logic_error("cannot listen on the proxy's socket");
    }

    [[noreturn]] void run() {
        Usec next_fault = 0;
        for (;;) {
            forward_all();
            if (context_.shared.phase != Phase::chaos || now() < next_fault)
                continue;
            if (next_fault != 0 && !connections_.empty())
                inject_fault();
            next_fault = now() + context_.between(0, 600 * millisecond);
        }
    }

private:
    void inject_fault() {
        auto connection = connections_.begin();
        std::advance(connection, context_.between(0, static_cast<Usec>(connections_.size()) - 1));
        if (context_.rng.one_in(2)) {
            connection->cut();
            connections_.erase(connection);
            context_.events.fault("connection cut");
        } else {
            connection->frozen_until = now() + context_.between(0, 3 * second);
            context_.events.fault("connection frozen");
        }
    }

    void forward_all() {
        std::vector<pollfd> polls = {{listener_, POLLIN, 0}};
        for (const Connection &connection : connections_)
            for (const int fd : connection.sockets)
                polls.push_back({connection.frozen_until > now() ? -1 : fd, POLLIN, 0});
        if (poll(polls.data(), polls.size(), 20) <= 0)
            return;
        std::size_t at = 1;
        for (auto connection = connections_.begin(); connection != connections_.end(); at += 2) {
            const bool is_open = (polls[at].revents == 0 || connection->forward(0)) &&
                                 (polls[at + 1].revents == 0 || connection->forward(1));
            if (is_open) {
                ++connection;
                continue;
            }
            connection->cut();
            connection = connections_.erase(connection);
        }
        if (polls[0].revents != 0)
            accept_connection();
    }

    void accept_connection() {
        const int client = accept(listener_, nullptr, nullptr);
        const int server = socket(AF_UNIX, SOCK_STREAM, 0);
        const sockaddr_un address = address_in(std::getenv("PGHOST"));
        const Connection connection = {{client, server}};
        if (connect(server, reinterpret_cast<const sockaddr *>(&address), sizeof(address)) == 0)
            connections_.push_back(connection);
        else
            connection.cut();
    }

    NemesisContext &context_;
    int listener_ = -1;
    std::list<Connection> connections_;
};

} // namespace

void proxy(NemesisContext &context) {
    Proxy(context).run();
}

} // namespace chaos

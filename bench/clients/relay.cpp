// relay PORT: prints a free port, and passes its connections on to PORT, both on 127.0.0.1.
// Invariant: data leaves half a millisecond after it has arrived, however much else is under way.
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <deque>
#include <iostream>
#include <map>
#include <string>
#include <system_error>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::microseconds delay{500};

// Without data, a parcel is the end of the input of `from`.
struct Parcel {
    Clock::time_point due;
    int from;
    int to;
    std::string data;
};

int checked(int result) {
    if (result < 0)
        throw std::system_error(errno, std::generic_category());
    return result;
}

sockaddr_in loopback(int port) {
    return {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
}

class Relay {
public:
    explicit Relay(int server_port) : server(loopback(server_port)) {
        sockaddr_in address = loopback(0);
        socklen_t size = sizeof address;
        checked(bind(listener, reinterpret_cast<sockaddr *>(&address), size));
        checked(listen(listener, SOMAXCONN));
        checked(getsockname(listener, reinterpret_cast<sockaddr *>(&address), &size));
        std::cout << ntohs(address.sin_port) << std::endl;
    }

    void step() {
        std::vector<pollfd> watched{{listener, POLLIN, 0}};
        for (const auto &[from, to] : open)
            watched.push_back({from, POLLIN, 0});
        timespec pause{1, 0};
        if (!parcels.empty())
            pause = {0,
                     std::max(std::chrono::nanoseconds(parcels[0].due - Clock::now()).count(), 0L)};
        checked(ppoll(watched.data(), watched.size(), &pause, nullptr));
        for (const pollfd &each : watched)
            if (each.revents != 0)
                each.fd == listener ? admit() : receive(each.fd);
        for (; !parcels.empty() && parcels[0].due <= Clock::now(); parcels.pop_front())
            deliver(parcels[0]);
    }

private:
    void admit() {
        const int near = checked(accept(listener, nullptr, nullptr));
        const int far = checked(socket(AF_INET, SOCK_STREAM, 0));
        checked(connect(far, reinterpret_cast<sockaddr *>(&server), sizeof server));
        const int on = 1;
        for (const int each : {near, far})
            checked(setsockopt(each, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
        open[near] = far;
        open[far] = near;
    }

    void receive(int from) {
        if (open.count(from) == 0)
            return;
        const int to = open[from];
        const size_t size = std::max(read(from, buffer.data(), buffer.size()), 0L);
        parcels.push_back({Clock::now() + delay, from, to, {buffer.data(), size}});
        if (size == 0) {
            open.erase(from);
            open.erase(to);
        }
    }

    static void deliver(const Parcel &parcel) {
        if (parcel.data.empty()) {
            close(parcel.from);
            close(parcel.to);
        } else {
            send(parcel.to, parcel.data.data(), parcel.data.size(), MSG_NOSIGNAL);
        }
    }

    sockaddr_in server;
    int listener = checked(socket(AF_INET, SOCK_STREAM, 0));
    std::map<int, int> open; // each socket, and its partner
    std::deque<Parcel> parcels;
    std::array<char, 65536> buffer{};
};

} // namespace

int main(int count, char **arguments) {
    if (count != 2)
        return 64;
    prctl(PR_SET_TIMERSLACK, 1);
    for (Relay relay(std::stoi(arguments[1]));;)
        relay.step();
}

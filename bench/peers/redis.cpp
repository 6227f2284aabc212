// Redis with its usual recipe: SET NX PX with a text of the owner, and compare and delete for the
// release. A waiting client tries again every 100 milliseconds, like the lock of the common Python
// client by default, because Redis has no queue. (The pause varies a little, so that the clients do
// not try at the same time.)
#include "contender.hpp"

#include <hiredis/hiredis.h>

#include <chrono>
#include <functional>
#include <random>
#include <stdexcept>
#include <thread>
#include <vector>

namespace peers {
namespace {

constexpr int poll_milliseconds[] = {50, 150};
constexpr int pipeline = 16;
constexpr const char *set_if_free = "SET %s %s NX PX 30000";
constexpr const char *run_script = "EVALSHA %s 1 %s %s";
constexpr const char *compare_and_delete =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])";

struct FreeReply {
    void operator()(redisReply *reply) const { freeReplyObject(reply); }
};
using Reply = std::unique_ptr<redisReply, FreeReply>;

struct FreeContext {
    void operator()(redisContext *context) const { redisFree(context); }
};

// A connection to REDIS_SOCKET that has loaded the script for the release.
struct Connection {
    std::unique_ptr<redisContext, FreeContext> context;
    std::string script;

    Connection() : context(redisConnectUnix(environment("REDIS_SOCKET").c_str())) {
        if (!context || context->err)
            throw std::runtime_error(context ? context->errstr : "redis: out of memory");
        script = command("SCRIPT LOAD %s", compare_and_delete)->str;
    }

    Reply next_reply() const {
        void *raw = nullptr;
        redisGetReply(context.get(), &raw);
        Reply reply(static_cast<redisReply *>(raw));
        if (!reply || reply->type == REDIS_REPLY_ERROR)
            throw std::runtime_error(std::string("redis: ") +
                                     (reply ? reply->str : context->errstr));
        return reply;
    }

    template <typename... Arguments>
    Reply command(const char *format, Arguments... arguments) const {
        redisAppendCommand(context.get(), format, arguments...);
        return next_reply();
    }
};

// Returns true if the command has set, renewed or deleted its key.
bool has_changed_key(const Reply &reply) {
    return reply->type == REDIS_REPLY_STATUS || reply->integer == 1;
}

template <typename... Arguments> std::string encode(const char *format, Arguments... arguments) {
    char *raw = nullptr;
    const int length = redisFormatCommand(&raw, format, arguments...);
    std::string bytes(raw, length);
    redisFreeCommand(raw);
    return bytes;
}

// Encodes its requests in advance, as redis-benchmark does.
class Workload : public AsyncClient {
public:
    Workload(const std::string &workload, int client, int size) {
        if (workload == "cycles") {
            const std::string name = "job " + std::to_string(client);
            requests = {
                {encode(set_if_free, name.c_str(), "bench"), 1, 0, true},
                {encode(run_script, redis.script.c_str(), name.c_str(), "bench"), 1, 1, true}};
        } else if (workload == "renewals") {
            for (int key = 0; key < size;)
                add_pipeline(pipeline, true, [&] {
                    return encode("PEXPIRE renewed:%012d 86400000", key++ % size);
                });
        } else {
            add_pipeline(workload == "pipelined_tries" ? pipeline : 1, false,
                         [] { return encode(set_if_free, "held", "bench"); });
        }
    }

    int socket() const override { return redis.context->fd; }

    void send() override {
        const std::string &bytes = requests[next].bytes;
        redisAppendFormattedCommand(redis.context.get(), bytes.data(), bytes.size());
        for (int done = 0; !done;)
            if (redisBufferWrite(redis.context.get(), &done) != REDIS_OK)
                throw std::runtime_error(redis.context->errstr);
    }

    int receive() override {
        const Request &request = requests[next];
        next = (next + 1) % requests.size();
        for (int i = 0; i < request.commands; i++)
            if (has_changed_key(redis.next_reply()) != request.changes_key)
                throw std::runtime_error("redis: a command had the wrong result");
        return request.operations;
    }

private:
    struct Request {
        std::string bytes;
        int commands;
        int operations;
        bool changes_key;
    };

    void add_pipeline(int commands, bool changes_key, const std::function<std::string()> &command) {
        requests.push_back({"", commands, commands, changes_key});
        for (int i = 0; i < commands; i++)
            requests.back().bytes += command();
    }

    Connection redis;
    std::vector<Request> requests;
    std::size_t next = 0;
};

class Redis : public Taker {
public:
    explicit Redis(std::string owner) : owner(std::move(owner)) {}

    bool take(const std::string &name) override {
        return has_changed_key(redis.command(set_if_free, name.c_str(), owner.c_str()));
    }

    void release(const std::string &name) override {
        if (!has_changed_key(
                redis.command(run_script, redis.script.c_str(), name.c_str(), owner.c_str())))
            throw std::runtime_error("redis: the lock was not ours to release");
    }

private:
    Connection redis;
    std::string owner;
};

class PollingRedis : public Waiter {
public:
    explicit PollingRedis(const std::string &owner)
        : redis(owner), random(std::hash<std::string>()(owner)) {}

    void wait() override {
        while (!redis.take("turn"))
            std::this_thread::sleep_for(std::chrono::milliseconds(interval(random)));
    }

    void release() override { redis.release("turn"); }

private:
    Redis redis;
    std::minstd_rand random;
    std::uniform_int_distribution<int> interval{poll_milliseconds[0], poll_milliseconds[1]};
};

} // namespace

std::unique_ptr<AsyncClient> redis_client(const std::string &workload, int client, int size) {
    return std::make_unique<Workload>(workload, client, size);
}

std::unique_ptr<Taker> redis_taker(const std::string &contender, const std::string &owner) {
    return contender == "redis" ? std::make_unique<Redis>(owner) : nullptr;
}

std::unique_ptr<Waiter> redis_waiter(const std::string &contender, const std::string &owner) {
    return contender == "redis" ? std::make_unique<PollingRedis>(owner) : nullptr;
}

} // namespace peers

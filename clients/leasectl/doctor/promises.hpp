// The promises that a server makes about leases, and a test for each.
#pragma once

#include "leasectl/doctor/session_group.hpp"

#include <random>
#include <string>
#include <vector>

namespace leasectl {

// The test of one promise. Each session has its own owner.
class Trial {
public:
    // The names of all leases that it acquires begin with `lease`.
    Trial(SessionGroup &group, std::mt19937 &random, std::string lease)
        : group_(group), random_(random), lease_(std::move(lease)) {}

    // Each throws Violation if the server breaks the promise.
    void one_holder();
    void tokens();
    void failed_try();
    void expiry();
    void fence();
    void release();
    void rollback();
    void all_or_none();

    static std::string owner(std::size_t member) { return "owner " + std::to_string(member + 1); }
    std::vector<std::string> leases() const;

private:
    void start_try(std::size_t member);
    bool acquired(std::size_t member);
    bool acquires(std::size_t member);
    std::string acquire(std::size_t member);
    bool renews(std::size_t member);
    void let_expire(std::size_t member);
    void release_by(std::size_t member);
    std::vector<std::size_t> find_holders(const std::vector<std::size_t> &members, bool is_open);
    bool compete_for_several();
    void wait_for_fence(const std::string &function, const char *statement,
                        const std::vector<Value> &parameters);

    SessionGroup &group_;
    std::mt19937 &random_;
    std::string lease_;
};

struct Promise {
    const char *name = "";
    const char *text = "";
    void (Trial::*verify)() = nullptr;
    const char *function = nullptr; // the test is skipped if the database lacks this function
};

extern const std::vector<Promise> promises;

} // namespace leasectl

// What a server promises about leases, and how several sessions try each promise out.
#pragma once

#include "leasectl/doctor/crowd.hpp"

#include <random>
#include <string>
#include <vector>

namespace leasectl {

// The attempts for one promise. Each session has an owner of its own.
class Trial {
public:
    // The names of all leases that it takes begin with `lease`.
    Trial(Crowd &crowd, std::mt19937 &chance, std::string lease)
        : crowd_(crowd), chance_(chance), lease_(std::move(lease)) {}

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
    bool has_got(std::size_t member);
    bool takes(std::size_t member);
    std::string take(std::size_t member);
    bool renews(std::size_t member);
    void let_expire(std::size_t member);
    void release_by(std::size_t member);
    std::vector<std::size_t> find_holders(const std::vector<std::size_t> &members, bool is_open);
    bool compete_for_several();
    void wait_for_fence(const std::string &function, const std::string &arguments,
                        const std::vector<Value> &parameters);

    Crowd &crowd_;
    std::mt19937 &chance_;
    std::string lease_;
};

struct Promise {
    const char *name = "";
    const char *text = "";
    void (Trial::*prove)() = nullptr;
    const char *function = nullptr; // that version 1.0 does not have
};

extern const std::vector<Promise> promises;

} // namespace leasectl

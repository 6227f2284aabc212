#include "keeper/retries.hpp"

#include "locks/wait.hpp"

extern "C" {
#include "utils/hsearch.h"
}

namespace lease {

namespace {

constexpr Usec min_backoff = 50000;
constexpr Usec max_backoff = 2000000;
// A lease that has not been retried for this long is no longer attached.
constexpr Usec failure_retention = 60000000;

struct Failure {
    char name[max_name_length]; // hash key, zero-padded
    Usec since;
    Usec retry;
};

HTAB *failures; // null until the first failure

Failure *failure_of(std::string_view name, HASHACTION action) {
    if (failures == nullptr)
        return nullptr;
    char key[max_name_length] = {};
    memcpy(key, name.data(), name.size());
    bool found = false;
    auto *failure = (Failure *)hash_search(failures, key, action, &found);
    if (action == HASH_ENTER && !found)
        failure->since = 0;
    return failure;
}

} // namespace

Usec next_retry_time(Usec &since) {
    const Usec now = read_clock();
    if (since == 0 || since > now) // first failure, or the clock was set back
        since = now;
    return now + Min(Max(now - since, min_backoff), max_backoff);
}

Usec record_failure(std::string_view name) {
    if (failures == nullptr) {
        HASHCTL options = {};
        options.keysize = max_name_length;
        options.entrysize = sizeof(Failure);
        failures =
            hash_create("failed actions of the lease keeper", 16, &options, HASH_ELEM | HASH_BLOBS);
    }
    Failure *failure = failure_of(name, HASH_ENTER);
    failure->retry = next_retry_time(failure->since);
    return failure->retry;
}

void forget_failure(std::string_view name) {
    failure_of(name, HASH_REMOVE);
}

void forget_old_failures() {
    if (failures == nullptr)
        return;
    const Usec now = read_clock();
    HASH_SEQ_STATUS scan;
    hash_seq_init(&scan, failures);
    for (const Failure *failure = nullptr;
         (failure = (const Failure *)hash_seq_search(&scan)) != nullptr;)
        if (now - failure->retry > failure_retention)
            hash_search(failures, failure->name, HASH_REMOVE, nullptr);
}

std::optional<Usec> retry_time_of(std::string_view name, Usec now) {
    const Failure *failure = failure_of(name, HASH_FIND);
    if (failure == nullptr)
        return std::nullopt;
    // A retry that is further away than the maximum backoff means that the clock was set back.
    return failure->retry - now > max_backoff ? now : failure->retry;
}

} // namespace lease

#include "lease/tokens.hpp"

#include "locks/gate.hpp"
#include "locks/wait.hpp"
#include "storage/sequence.hpp"

namespace lease {

namespace {

// Other sessions cannot draw this many tokens between a draw and the advance that follows it.
constexpr std::int64_t longest_draw = 100000;

// If the sequence is ahead of the clock, a recovery can lose this many tokens.
constexpr std::int64_t longest_loss = 1000000;

// The sequence is not advanced beyond this token, so that enough tokens are left for all leases.
constexpr std::int64_t last_to_follow = 9000000000000000000;

bool can_follow(const std::optional<std::int64_t> &least) {
    return least && *least <= last_to_follow;
}

// Advances the sequence to `least`, which is above a token that was set manually. Otherwise the
// lease could get that token again after its row was deleted. Other sessions may draw tokens at the
// same time, and setval() must never set the sequence back. So a short distance is covered by
// drawing.
std::int64_t draw_at_least(const Table &table, std::int64_t least) {
    const LOCKTAG tag = sequence_tag();
    take_lock(tag, ExclusiveLock);
    std::int64_t token = nextval_internal(table.token_sequence, false);
    while (token < least && least - token < longest_draw)
        token = nextval_internal(table.token_sequence, false);
    if (token < least) {
        set_last_value(table.token_sequence, least);
        token = least;
    }
    release_lock(tag, ExclusiveLock);
    return token;
}

} // namespace

std::int64_t draw_token(const Table &table, const Row *row) {
    const std::optional<std::int64_t> least = least_next_token(row);
    Assert(can_follow(least));
    const std::int64_t token = nextval_internal(table.token_sequence, false);
    if (token >= *least)
        return token;
    return draw_at_least(table, *least);
}

void advance_tokens(const Table &table) {
    constexpr Usec since_1970 =
        (Usec)(POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * SECS_PER_DAY * USECS_PER_SEC;
    const std::int64_t last = last_value(table.token_sequence).value_or(0);
    if (last <= last_to_follow)
        set_last_value(table.token_sequence, Max(last + longest_loss, read_clock() + since_1970));
}

bool has_next_token(const Row &row) {
    return can_follow(least_next_token(&row));
}

} // namespace lease

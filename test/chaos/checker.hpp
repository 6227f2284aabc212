// Whether a history keeps what lease promises. Pure: no server, no clock.
#ifndef LEASE_CHAOS_CHECKER_HPP
#define LEASE_CHAOS_CHECKER_HPP

#include "history.hpp"

#include <map>
#include <string>
#include <vector>

namespace chaos {

enum class Promise {
    one_holder,         // none begins before the one before it has ended, none lives on beside it
    expired_is_lost,    // what has run out or was released is not live again
    all_or_none,        // the holder was told so when it got the lease
    holder_is_told_so,  // the holder is not told the contrary
    kept_free,          // no owner gets a lease that is cooling
    tokens_rise,        // from tenure to tenure
    fence_holds,        // a fenced transaction commits before the next tenure begins
    own_token,          // a writer has been granted that token
    writes_in_order,    // tokens of writes never go down
    no_lost_update,     // a writer has read what earlier tenures wrote
    nothing_lost,       // what was acknowledged is there, once; what was rolled back is not
    losing_is_free,     // a losing try leaves no lock and no transaction ID
    free_is_granted,    // a try gets a lease that no other contender uses
    progress,           // when nothing goes wrong any more, every lease is granted again
    queue_first,        // no try overtakes a waiting session
    prompt,             // a released lease goes to a waiting session at once
    nothing_surprising, // no error that should not be
};

const char *name_of(Promise promise);

struct Violation {
    Promise promise;
    std::string what;
};

std::vector<Violation> check(const History &history);

// How often each promise was broken.
std::map<Promise, int> count_by_promise(const std::vector<Violation> &violations);

} // namespace chaos

#endif

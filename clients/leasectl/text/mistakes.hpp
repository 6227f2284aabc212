// Refuses names, owners and keys that cannot be what the user meant. Each function throws Failure
// with a usage error. `what` names the argument in the message.
#pragma once

#include <string>

namespace leasectl {

// Such a text looks like the one without the line break, but names another lease or owner. The
// database can have such names, so commands other than run call this only if they find nothing.
void refuse_line_break(const std::string &what, const std::string &text);

// Refuses a variable or command substitution that no shell has expanded.
void refuse_unexpanded_key(const std::string &key);

} // namespace leasectl

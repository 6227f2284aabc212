// Refuses names, owners and keys that cannot be what the user meant. Each function throws Failure
// with a usage error. `what` names the argument in the message.
#pragma once

#include "leasectl/text/options.hpp"

#include <string>

namespace leasectl {

// Such a text looks like the one without the line break, but names another lease or owner.
void refuse_line_break(const std::string &what, const std::string &text);

// Refuses a variable or command substitution that no shell has expanded.
void refuse_unexpanded_key(const std::string &key);

// Refuses operands that end in a line break. The database can have such names, so commands other
// than run call this only after they have found nothing.
void refuse_line_breaks(const CommandLine &line);

} // namespace leasectl

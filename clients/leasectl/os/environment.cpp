#include "leasectl/os/environment.hpp"

#include <cstdlib>
#include <set>

// POSIX leaves this declaration to the program.
extern "C" char **environ;

namespace leasectl {

namespace {

std::set<std::string> own_variables; // each with "=" after its name

} // namespace

std::string variable(const char *name) {
    const char *value = std::getenv(name);
    return value != nullptr ? value : "";
}

void default_variable(const std::string &name, const std::string &value) {
    if (std::getenv(name.c_str()) != nullptr)
        return;
    own_variables.insert(name + "=");
    setenv(name.c_str(), value.c_str(), 0);
}

std::vector<char *> environment_with(const std::vector<std::string> &added) {
    std::vector<char *> result;
    for (char **each = environ; *each != nullptr; each++) {
        const std::string assignment = *each;
        const std::string prefix = assignment.substr(0, assignment.find('=') + 1);
        bool replaced = own_variables.contains(prefix);
        for (const std::string &one : added)
            replaced = replaced || one.starts_with(prefix);
        if (!replaced)
            result.push_back(*each);
    }
    for (const std::string &one : added)
        result.push_back(const_cast<char *>(one.c_str()));
    result.push_back(nullptr);
    return result;
}

void replace_environment(char **variables) noexcept {
    environ = variables;
}

} // namespace leasectl

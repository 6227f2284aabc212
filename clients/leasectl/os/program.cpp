#include "leasectl/os/program.hpp"

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <sstream>

#include <sys/stat.h>
#include <unistd.h>

namespace leasectl {

namespace {

bool exists(const std::string &path) {
    return access(path.c_str(), F_OK) == 0;
}

bool is_executable(const std::string &path) {
    struct stat status = {};
    return stat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) &&
           access(path.c_str(), X_OK) == 0;
}

} // namespace

std::optional<std::string> find_program(const std::string &name) {
    if (name.empty() || name.contains('/'))
        return exists(name) || errno == EACCES ? std::optional(name) : std::nullopt;
    const char *path = std::getenv("PATH");
    std::istringstream directories(std::string(path != nullptr ? path : "/bin:/usr/bin") + ":");
    std::optional<std::string> found;
    for (std::string directory; std::getline(directories, directory, ':');) {
        std::string file = (directory.empty() ? "." : directory) + "/" + name;
        if (is_executable(file))
            return file;
        if (exists(file))
            found = file;
    }
    return found;
}

std::string interpreter_line(const std::string &name) {
    const std::string file = find_program(name).value_or("");
    char line[256] = ""; // Linux reads no more
    if (is_executable(file))
        std::ifstream(file).getline(line, sizeof line);
    const std::string first = line;
    return first.starts_with("#!") ? first.substr(2) : "";
}

std::optional<std::string> missing_interpreter(const std::string &name) {
    std::string line = interpreter_line(name);
    line.erase(0, line.find_first_not_of(" \t"));
    const std::string interpreter = line.substr(0, line.find_first_of(" \t"));
    return interpreter.empty() || exists(interpreter) ? std::nullopt : std::optional(interpreter);
}

int predict_exec_error(const std::string &name) {
    const std::optional<std::string> file = find_program(name);
    if (!file || missing_interpreter(name))
        return ENOENT;
    return is_executable(*file) ? 0 : EACCES;
}

} // namespace leasectl

#include "leasectl/run/bad_command.hpp"

#include "leasectl/os/program.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

#include <cstring>

namespace leasectl {

namespace {

constexpr const char *script_hint =
    "to run a shell command, move all of it into an executable bash script with "
    "\"set -eo pipefail\", and put only the script's name after \"--\"";

// Returns whether this is one of the shell's own commands with which cron lines often begin.
bool is_builtin(const std::string &program) {
    return program == "cd" || program == "." || program == "source" || program == "export";
}

} // namespace

void explain_exec_error(const RunOptions &options, int error) {
    const std::string program = options.command.front();
    const std::string shown = quoted(without_password(program));
    say("could not run " + shown + ": " + std::strerror(error));
    if (options.may_lack_name)
        say(missing_name_hint(options.name));
    if (is_builtin(program)) { // "." is a directory, so its error is EACCES
        say(script_hint);
        return;
    }
    if (error != ENOENT && error != ENOTDIR && error != ENAMETOOLONG)
        return;
    if (explain_line_ends(program, exit_not_found))
        return;
    if (const std::optional<std::string> interpreter = missing_interpreter(program))
        say("the script's #! line names the interpreter " + quoted(*interpreter) +
            ", which does not exist");
    else if (program.contains('\r'))
        say("the file that calls leasectl has Windows line endings (CRLF): convert it, for example "
            "with dos2unix");
    else if (program.find_first_of(" \t\n&|;<>()$`'\"*?=") != std::string::npos)
        say(script_hint);
    else if (options.has_late_separator)
        say("the word " + shown +
            " before \"--\" was taken as the command: put quotes around a name or value that "
            "contains spaces");
}

bool explain_line_ends(const std::string &program, int status) {
    constexpr int bad_option = 2; // a shell's exit status if CR follows "#!/bin/sh -e"
    if (status != exit_not_found && status != exit_not_executable && status != bad_option)
        return false;
    const bool has_crlf = interpreter_line(program).contains('\r');
    if (has_crlf)
        say(quoted(program) +
            " has Windows line endings (CRLF): convert it, for example with dos2unix");
    return has_crlf;
}

} // namespace leasectl

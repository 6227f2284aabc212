#include "leasectl/db/address.hpp"

#include "leasectl/os/environment.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

#include <algorithm>
#include <cstring>

namespace leasectl {

namespace {

[[noreturn]] void refuse(const std::string &source, const std::string &cause) {
    throw Failure(exit_unavailable, source + ": " + cause);
}

// Returns the part before "://", or nothing if the text is not a URL.
std::string scheme_of(const std::string &text) {
    const std::size_t end = text.find("://");
    return end < text.find_first_of("=@") ? text.substr(0, end) : "";
}

// Checks a value in which libpq expects a plain name.
void check_name(const char *source, const std::string &name) {
    if (!scheme_of(name).empty() || strcasestr(name.c_str(), "password=") != nullptr)
        refuse(source, "pass a URL or connection string with -d");
}

// Removes what a message of libpq quotes from the input, except single characters and keywords.
std::string without_input(const std::string &message) {
    for (const char *harmless : {"invalid connection option", "invalid URI query parameter"})
        if (message.starts_with(harmless) && !message.contains('@'))
            return message;
    std::size_t at = message.find('"');
    while (at != std::string::npos && message.find('"', at + 1) == at + 2)
        at = message.find('"', at + 3);
    return at == std::string::npos ? message : message.substr(0, at) + "\"...\"";
}

// Detects a fragment of a password that has ended up in the value of another keyword.
void check_part(const std::string &keyword, const std::string &value) {
    const bool is_host_name = keyword == "host" && !value.contains('/');
    const std::size_t sign = value.find('@', 1); // at the start, it marks an abstract socket
    if (keyword != "password" && strcasestr(value.c_str(), ";password=") != nullptr)
        refuse("-d", "separate the parts of a connection string with spaces, not with \";\"");
    if ((is_host_name && sign != std::string::npos && value[sign - 1] != ',') ||
        (keyword == "port" && value.find_first_not_of("0123456789,+ ") != std::string::npos))
        refuse("-d",
               "invalid " + keyword + "; in the password of a URL, write %40 for @ and %2F for /");
}

void check_database(const std::string &text) {
    const std::string scheme = scheme_of(text);
    if (!scheme.empty() && scheme != "postgresql" && scheme != "postgres")
        refuse("-d", "a URL must begin with \"postgresql://\", not with " + quoted(scheme + "://"));
    if (scheme.empty() && !text.contains('='))
        return;
    char *error = nullptr;
    const std::unique_ptr<PQconninfoOption, void (*)(PQconninfoOption *)> parts(
        PQconninfoParse(text.c_str(), &error), PQconninfoFree);
    const std::string message = one_line(error);
    PQfreemem(error);
    if (!parts)
        refuse("-d", without_input(message));
    for (const PQconninfoOption *part = parts.get(); part->keyword != nullptr; part++)
        if (part->val != nullptr)
            check_part(part->keyword, part->val);
}

} // namespace

void check_address(const ConnectionOptions &options) {
    if (options.dbname)
        check_database(*options.dbname);
    else
        check_name("PGDATABASE", variable("PGDATABASE"));
    check_name(options.host ? "-h" : "PGHOST", options.host.value_or(variable("PGHOST")));
}

std::string without_quoted_passwords(const std::string &message) {
    std::string out;
    bool is_quoted = false;
    for (std::size_t at = 0; at <= message.size(); is_quoted = !is_quoted) {
        const std::size_t end = std::min(message.find('"', at), message.size());
        const std::string part = message.substr(at, end - at);
        out += (is_quoted ? without_password(part) : part) + message.substr(end, 1);
        at = end + 1;
    }
    return out;
}

} // namespace leasectl

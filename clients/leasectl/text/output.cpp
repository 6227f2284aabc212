#include "leasectl/text/output.hpp"

#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/utf8.hpp"

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>

namespace leasectl {

std::string json_string(const std::string &text) {
    std::string out = "\"";
    for (std::size_t at = 0; at < text.size();) {
        const std::size_t length = sequence_length(text, at);
        if (length == 0) {
            out += "\xef\xbf\xbd";
        } else {
            if (text[at] == '"' || text[at] == '\\')
                out += '\\';
            out.append(text, at, length);
        }
        at += std::max<std::size_t>(length, 1);
    }
    return printable(out, "\\u00") + "\"";
}

std::string json_object(const std::vector<Column> &columns, const Row &row) {
    std::string object = "{";
    for (std::size_t i = 0; i < columns.size(); i++) {
        if (columns[i].shown == Shown::in_table)
            continue;
        object += object.size() > 1 ? ", " : "";
        object += json_string(columns[i].name) + ": ";
        if (!row[i])
            object += "null";
        else
            object += columns[i].kind == Kind::text ? json_string(*row[i]) : *row[i];
    }
    return object + "}";
}

std::string format_json(const std::vector<Column> &columns, const std::vector<Row> &rows) {
    std::string array = "[";
    for (std::size_t i = 0; i < rows.size(); i++)
        array += (i > 0 ? ",\n " : "\n ") + json_object(columns, rows[i]);
    return array + (rows.empty() ? "]\n" : "\n]\n");
}

void print(const std::string &text) {
    std::fwrite(text.data(), 1, text.size(), stdout);
    if (std::fflush(stdout) != 0 || std::ferror(stdout) != 0)
        throw Failure(exit_output,
                      std::string("could not write the output: ") + std::strerror(errno));
}

} // namespace leasectl

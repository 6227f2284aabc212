#include "leasectl/text/table.hpp"

#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <algorithm>
#include <cctype>
#include <cwchar>

#include <sys/ioctl.h>
#include <unistd.h>

namespace leasectl {

namespace {

constexpr std::size_t default_width = 100; // names stay whole in a table of this width
constexpr std::size_t min_cut_width = 10;
constexpr std::size_t gap = 2;

struct Character {
    std::size_t bytes;
    std::size_t width; // on a terminal
};

// The locale knows which characters are wide or combining. Other UTF-8 sequences take one column.
Character character_at(const std::string &text, std::size_t at) {
    std::mbstate_t state = {};
    wchar_t wide = 0;
    std::size_t bytes = std::mbrtowc(&wide, &text[at], text.size() - at, &state);
    if (bytes > 0 && bytes <= text.size() - at)
        return {bytes, static_cast<std::size_t>(std::max(wcwidth(wide), 0))};
    for (bytes = 1; (static_cast<unsigned char>(text[at + bytes]) & 0xc0U) == 0x80;)
        bytes++;
    return {bytes, 1};
}

std::size_t width_of(const std::string &text) {
    std::size_t total = 0;
    for (std::size_t at = 0; at < text.size();) {
        const Character each = character_at(text, at);
        total += each.width;
        at += each.bytes;
    }
    return total;
}

// Replaces the middle by dots, because names often differ only at their ends.
std::string cut(const std::string &text, std::size_t width) {
    const std::size_t total = width_of(text);
    if (total <= width)
        return text;
    const std::size_t tail_width = (width - 3) / 2;
    std::string head;
    std::string tail;
    for (std::size_t at = 0, column = 0; at < text.size();) {
        const Character each = character_at(text, at);
        if (column + each.width <= width - 3 - tail_width)
            head.append(text, at, each.bytes);
        else if (column >= total - tail_width)
            tail.append(text, at, each.bytes);
        column += each.width;
        at += each.bytes;
    }
    return head + "..." + tail;
}

std::string heading(const char *name) {
    std::string text = name;
    for (char &each : text)
        each =
            each == '_' ? ' ' : static_cast<char>(std::toupper(static_cast<unsigned char>(each)));
    return text;
}

std::string cell(const Column &column, const Value &value, bool is_brief) {
    if (!value)
        return "-";
    if (column.kind == Kind::seconds)
        return format_duration(read_seconds(*value));
    return printable(is_brief && column.brief != nullptr ? column.brief(*value) : *value);
}

// A column as it is printed.
struct PrintedColumn {
    const Column *column;
    std::vector<std::string> cells; // the heading, and a cell for each row
    std::size_t width;
};

std::vector<PrintedColumn> make_layout(const std::vector<Column> &columns,
                                       const std::vector<Row> &rows, bool is_brief) {
    std::vector<PrintedColumn> layout;
    for (std::size_t c = 0; c < columns.size(); c++) {
        const Column &column = columns[c];
        const auto is_set = [c](const Row &row) { return row[c].has_value(); };
        if (column.shown == Shown::in_json ||
            (column.shown == Shown::if_set && std::none_of(rows.begin(), rows.end(), is_set)))
            continue;
        PrintedColumn entry = {&column, {heading(column.name)}, width_of(column.name)};
        for (const Row &row : rows) {
            entry.cells.push_back(cell(column, row[c], is_brief));
            entry.width = std::max(entry.width, width_of(entry.cells.back()));
        }
        layout.push_back(std::move(entry));
    }
    return layout;
}

bool fits(const std::vector<PrintedColumn> &layout, std::size_t max_width) {
    std::size_t total = 0;
    for (const PrintedColumn &entry : layout)
        total += entry.width + gap;
    return total <= max_width + gap;
}

void drop_columns(std::vector<PrintedColumn> &layout, std::size_t max_width) {
    for (auto each = layout.begin(); each != layout.end() && !fits(layout, max_width);)
        each = each->column->fit == Fit::dropped ? layout.erase(each) : each + 1;
}

// Narrows the widest columns of this kind.
void cut_columns(std::vector<PrintedColumn> &layout, Fit fit, std::size_t max_width) {
    while (!fits(layout, max_width)) {
        PrintedColumn *widest = nullptr;
        for (PrintedColumn &each : layout)
            if (each.column->fit == fit && each.width > (widest ? widest->width : min_cut_width))
                widest = &each;
        if (widest == nullptr)
            return;
        widest->width--;
    }
}

std::string format_line(const std::vector<PrintedColumn> &layout, std::size_t number) {
    std::string line;
    for (const PrintedColumn &entry : layout) {
        const std::string text = cut(entry.cells[number], entry.width);
        const std::string padding(entry.width - width_of(text), ' ');
        line += entry.column->kind == Kind::text ? text + padding : padding + text;
        line.append(gap, ' ');
    }
    line.erase(line.find_last_not_of(' ') + 1);
    return line + "\n";
}

} // namespace

std::optional<std::size_t> terminal_width() {
    winsize size = {};
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0)
        return std::nullopt;
    return size.ws_col > 0 ? size.ws_col : default_width;
}

std::string format_table(const std::vector<Column> &columns, const std::vector<Row> &rows,
                         std::optional<std::size_t> max_width) {
    std::vector<PrintedColumn> layout = make_layout(columns, rows, false);
    if (max_width && !fits(layout, *max_width)) {
        layout = make_layout(columns, rows, true);
        drop_columns(layout, *max_width);
        cut_columns(layout, Fit::cut_first, *max_width);
        cut_columns(layout, Fit::cut_last, std::max(*max_width, default_width));
    }
    std::string table;
    for (std::size_t number = 0; number <= rows.size(); number++)
        table += format_line(layout, number);
    return table;
}

} // namespace leasectl

#include "leasectl/doctor/doctor.hpp"

#include "leasectl/db/explain.hpp"
#include "leasectl/doctor/conformance.hpp"
#include "leasectl/doctor/examination.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/random.hpp"
#include "leasectl/text/output.hpp"

#include <algorithm>

namespace leasectl {

namespace {

const std::vector<Column> columns = {
    {"check", Kind::text}, {"result", Kind::text}, {"message", Kind::text}};

std::string format_findings(const std::vector<Row> &findings) {
    std::string text;
    for (const Row &row : findings) {
        std::string line = *row[1] + std::string(9 - row[1]->size(), ' ') + *row[0];
        line += std::string(13 - row[0]->size(), ' ') + *row[2];
        text += line + "\n";
    }
    return text;
}

int report(const CommandLine &line, const std::vector<Row> &findings) {
    print(line.has("json") ? format_json(columns, findings) : format_findings(findings));
    const auto is_bad = [](const Row &row) { return row[1] == "warning" || row[1] == "broken"; };
    return std::any_of(findings.begin(), findings.end(), is_bad) ? exit_no : exit_ok;
}

int examine(const CommandLine &line, ConnectionOptions &connection) {
    Client client(connection, Needs::nothing);
    client.connect();
    return client.with_grant_hints(objects_of_leases + ",lease_waiters", [&] {
        Examination examination(client);
        examination.examine();
        return report(line, examination.findings());
    });
}

int test_conformance(const CommandLine &line, ConnectionOptions &connection, unsigned seed) {
    connection.quiet = true;
    Client client(connection, Needs::any_version);
    client.connect();
    return client.with_grant_hints(
        "lease_try,lease_try_all,lease_token,lease_renew,lease_release,lease_fence",
        [&] { return report(line, check_promises(connection, client, seed)); });
}

} // namespace

int doctor(const CommandLine &line) {
    ConnectionOptions connection = connection_options(line);
    const auto seed = static_cast<unsigned>(
        line.number("seed", 0).value_or(static_cast<int>(random_number() % 1'000'000)));
    return line.has("conformance") ? test_conformance(line, connection, seed)
                                   : examine(line, connection);
}

} // namespace leasectl

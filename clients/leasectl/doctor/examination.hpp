// The checks of leasectl doctor. They change nothing. Those for particular setups report only
// warnings.
#pragma once

#include "leasectl/db/reader.hpp"

namespace leasectl {

class Examination {
public:
    explicit Examination(Client &client) : client_(client), reader_(client) {}

    void examine();
    const std::vector<Row> &findings() const { return findings_; }

private:
    struct Grace {
        std::string text; // as the server shows it
        Usec length = 0;
    };

    void run_checks();

    // check_server.cpp
    void settings();
    void refused_settings(const std::vector<Notice> &notices);
    bool extension(); // returns false if the checks that use the extension are impossible
    void library();
    void sql_fixes();
    void durability();
    void recovery();
    void dead_waiters();
    void frozen_holders();

    // check_replication.cpp
    void replication();
    void synchronous_standby(bool is_connected, bool sees_states);
    void asynchronous_standby(bool has_synchronous);
    std::string describe_long_ttl(const Record &lease, const Grace &period) const;
    std::string how_to_set_period(const std::string &seconds) const;
    bool hides_timeline(bool has_standby, bool has_asynchronous);

    // check_privileges.cpp
    void web_roles();
    void private_helpers();
    void bypasses();
    void views_of_runs();
    void rotating_roles();

    // check_triggers.cpp
    void triggers();

    // check_leases.cpp
    void margins();
    void fences();
    void expired();
    void idle_names();

    // check_runs.cpp
    void runs();
    void clock();
    void old_rows();

    void ok(const char *check, const std::string &message);
    void hint(const char *check, const std::string &message); // does not change the exit status
    void warn(const char *check, const std::string &message);

    // Adds a warning for each row. A row has the `name`, the `message`, and the `total` of all
    // rows. `clear` returns the command that clears the warning of a row. `none` may be null.
    void warn_each(const char *check, const std::vector<Record> &rows, const char *none,
                   const std::function<std::string(const Record &)> &clear = nullptr);

    // Runs a query on the lease tables. Like probe(), it throws LockTimeout if they stay locked.
    std::vector<Record> read(const std::string &sql);

    // Runs a query with only pg_catalog in search_path, so that it need not qualify names. Returns
    // no rows if the role lacks a privilege.
    std::vector<Record> probe(const std::string &sql, const std::vector<Value> &parameters = {});

    bool may_read(const std::string &relation);
    std::string table(const std::string &name) { return client_.session().schema() + "." + name; }

    Client &client_;
    Reader reader_;
    Response first_call_;     // the result of the first call to a lease function
    Value script_version_;    // the hosted script's version
    std::string sql_version_; // the version of the extension or the hosted script
    std::string settings_;    // the settings in effect, formatted for a message
    Grace recovery_grace_;
    std::optional<Grace> failover_grace_; // missing before version 1.10
    bool has_runs_ = false;               // the role can see at least one run
    std::vector<Row> findings_;
};

} // namespace leasectl

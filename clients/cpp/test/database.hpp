// What the tests share. Each test has its own process and database: see in-database.
#pragma once

#include <pg_lease.hpp>

#include <boost/test/unit_test.hpp>

using namespace std::chrono_literals;
using pg_lease::Lease;
using pg_lease::Leases;
using pg_lease::Lost;

class Database {
public:
    explicit Database(const std::string &settings = "")
        : connection_(PQconnectdb(settings.c_str()), PQfinish) {}

    PGconn *get() const { return connection_.get(); }

    // Returns the first value of the result.
    std::string sql(const std::string &statement) const {
        PGresult *const result = PQexec(get(), statement.c_str());
        const pg_lease::detail::Response response = pg_lease::detail::read_result(result);
        PQclear(result);
        if (!response.is_ok())
            throw std::runtime_error(response.message);
        return response.value;
    }

private:
    std::shared_ptr<PGconn> connection_;
};

inline void eventually(const std::function<bool()> &condition) {
    while (!condition())
        std::this_thread::sleep_for(10ms);
}

// Waits until the query returns a row.
inline void until(const std::string &query) {
    const Database db;
    eventually([&] { return db.sql("SELECT EXISTS (" + query + ")") == "t"; });
}

inline std::string column(const std::string &expression, const std::string &name) {
    return Database().sql("SELECT " + expression + " FROM leases WHERE name = '" + name + "'");
}

template <class Kind = pg_lease::Error>
bool throws(const std::string &words, const std::function<void()> &call) {
    try {
        call();
    } catch (const Kind &error) {
        return std::string(error.what()).contains(words);
    }
    return false;
}

inline void nothing(Lease &) {}

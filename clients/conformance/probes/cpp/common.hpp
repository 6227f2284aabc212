// What all modes of the probe share: its output, its leases, and a connection for the work.
#pragma once

#include <pg_lease.hpp>

#include <cstdlib>
#include <iomanip>
#include <map>
#include <sstream>

namespace probe {

using namespace std::chrono_literals;
using pg_lease::Lease;
using pg_lease::Leases;

inline pg_lease::Duration ttl;

inline std::string seconds_since_epoch(std::chrono::system_clock::time_point time) {
    const auto microseconds =
        std::chrono::duration_cast<std::chrono::microseconds>(time.time_since_epoch()).count();
    std::ostringstream text;
    text << microseconds / 1000000 << '.' << std::setw(6) << std::setfill('0')
         << microseconds % 1000000;
    return text.str();
}

inline void print(const std::string &words) {
    const std::string line =
        seconds_since_epoch(std::chrono::system_clock::now()) + ' ' + words + '\n';
    static std::mutex mutex;
    const std::lock_guard guard(mutex);
    std::cout << line << std::flush;
}

inline void tell(const std::string &message) {
    std::cerr << message + "\n";
}

struct OwnError : std::runtime_error {
    OwnError() : std::runtime_error("the work failed") {}
};

inline pg_lease::Duration seconds(const char *text) {
    return std::chrono::duration_cast<pg_lease::Duration>(
        std::chrono::duration<double>(std::strtod(text, nullptr)));
}

// a,b stands for two names.
inline std::vector<std::string> names_in(const std::string &list) {
    std::vector<std::string> names;
    std::istringstream words(list);
    for (std::string word; std::getline(words, word, ',');)
        names.push_back(word);
    return names;
}

inline Leases &leases() {
    static Leases all;
    return all;
}

// A connection of the work's own.
class Database {
public:
    Database() {
        if (PQstatus(connection_) != CONNECTION_OK)
            throw std::runtime_error(PQerrorMessage(connection_));
    }
    ~Database() { PQfinish(connection_); }
    Database(const Database &) = delete;
    Database &operator=(const Database &) = delete;

    PGconn *get() const { return connection_; }
    bool run(const std::string &sql) const {
        PGresult *const result = PQexec(connection_, sql.c_str());
        const bool is_fine =
            PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK;
        PQclear(result);
        return is_fine;
    }

private:
    PGconn *connection_ = PQconnectdb("");
};

inline std::string tokens_of(const Lease &lease) {
    std::string tokens;
    for (const auto &[name, token] : lease.tokens())
        tokens += (tokens.empty() ? "" : ",") + std::to_string(token);
    return tokens;
}

inline std::string outcome_of(const std::function<bool()> &call) {
    try {
        return call() ? "done" : "busy";
    } catch (const pg_lease::Lost &loss) {
        tell(loss.what());
        return "lost";
    } catch (const pg_lease::NotAcquired &refusal) {
        const auto end = refusal.recovery_end();
        return end ? "recovering " + seconds_since_epoch(*end) : "busy";
    } catch (const OwnError &) {
        return "own";
    } catch (const pg_lease::Error &error) {
        tell(error.what());
        return "error " + error.sqlstate();
    }
}

} // namespace probe

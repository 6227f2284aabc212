#include "server.hpp"

#include "events.hpp"
#include "text.hpp"

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <stdexcept>

#include <poll.h>
#include <sys/wait.h>

namespace chaos {

namespace {

using Result = std::unique_ptr<PGresult, void (*)(PGresult *)>;

std::string field(const PGresult *result, int code, const char *fallback) {
    const char *value = PQresultErrorField(result, code);
    return value != nullptr ? value : fallback;
}

Response response_of(PGresult *result, const PGconn *connection) {
    Response response;
    const ExecStatusType status = PQresultStatus(result);
    if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK) {
        response.sqlstate = field(result, PG_DIAG_SQLSTATE, "08006");
        response.message =
            result != nullptr ? PQresultErrorMessage(result) : PQerrorMessage(connection);
        response.lost = field(result, PG_DIAG_SEVERITY_NONLOCALIZED, "FATAL") != "ERROR" ||
                        PQstatus(connection) != CONNECTION_OK;
        return response;
    }
    response.tag = PQcmdStatus(result);
    for (int row = 0; row < PQntuples(result); row++) {
        auto &values = response.rows.emplace_back();
        for (int column = 0; column < PQnfields(result); column++) {
            if (PQgetisnull(result, row, column) != 0)
                values.emplace_back();
            else
                values.emplace_back(PQgetvalue(result, row, column));
        }
    }
    return response;
}

} // namespace

Session::Session(const std::string &options)
    : connection_(PQconnectdb((options + " connect_timeout=5").c_str()), PQfinish) {
    if (PQstatus(connection_.get()) != CONNECTION_OK)
        throw std::runtime_error(PQerrorMessage(connection_.get()));
    PQsetNoticeProcessor(
        connection_.get(), [](void *, const char *) {}, nullptr);
}

bool Session::wait_for_result() {
    const Usec until = now() + response_timeout;
    while (PQisBusy(connection_.get()) != 0) {
        pollfd readable = {PQsocket(connection_.get()), POLLIN, 0};
        const Usec left = until - now();
        if (left <= 0)
            return false;
        if (poll(&readable, 1, static_cast<int>(left / millisecond) + 1) > 0 &&
            PQconsumeInput(connection_.get()) == 0)
            return true; // PQgetResult will report the error
    }
    return true;
}

Response Session::query(const std::string &sql, const Parameters &parameters) {
    std::vector<const char *> values;
    values.reserve(parameters.size());
    for (const std::string &parameter : parameters)
        values.push_back(parameter.c_str());
    Result last(nullptr, PQclear);
    if (PQsendQueryParams(connection_.get(), sql.c_str(), static_cast<int>(values.size()), nullptr,
                          values.data(), nullptr, nullptr, 0) != 0)
        // Keep the last result, because an error at commit arrives after the statement's rows.
        for (;;) {
            if (!wait_for_result())
                return {"08006", timeout_message, true, "", {}};
            PGresult *next = PQgetResult(connection_.get());
            if (next == nullptr)
                break;
            last.reset(next);
        }
    return response_of(last.get(), connection_.get());
}

Response Session::query_or_throw(const std::string &sql, const Parameters &parameters) {
    Response response = query(sql, parameters);
    if (!response.ok())
        throw std::runtime_error(sql + ": " + response.message);
    return response;
}

Session connect_with_retry(const std::string &options) {
    const Usec until = now() + 30 * second;
    for (;;) {
        try {
            return Session(options);
        } catch (const std::runtime_error &) {
            if (now() > until)
                throw;
            sleep_for(20 * millisecond);
        }
    }
}

std::string shared_file() {
    return std::string(std::getenv("PGHOST")) + "/shared";
}

void crash_server() {
    const std::string data = std::getenv("PGDATA");
    pid_t postmaster = 0;
    // Signal the postmaster directly, because starting pg_ctl would delay the crash.
    if (std::ifstream(data + "/postmaster.pid") >> postmaster)
        kill(postmaster, SIGQUIT);
    const std::string preload = std::filesystem::absolute("build/chaos/clock.so");
    const std::string ctl = text(std::getenv("BINDIR"), "/pg_ctl -s -w -D '", data, "' -l '",
                                 std::getenv("LEASE_LOG"), "'");
    const std::string command =
        text(ctl, " -m immediate stop 2>/dev/null; CHAOS_SHARED='", shared_file(), "' LD_PRELOAD='",
             preload, "' ", ctl, " start >/dev/null");
    if (std::system(command.c_str()) != 0)
        throw std::runtime_error("cannot restart the server");
}

} // namespace chaos

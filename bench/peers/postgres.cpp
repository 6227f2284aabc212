// Contenders that wait inside PostgreSQL: lease, an advisory lock with one durable commit for each
// grant, and SELECT FOR UPDATE in an open transaction. One such commit is the lowest cost of a lock
// that survives a crash. Another one calls lease through the function call protocol without SQL, as
// a client library could. All other contenders are scripts in bench/sql.
#include "contender.hpp"

#include <libpq-fe.h>

#include <array>
#include <cstring>
#include <fstream>
#include <regex>
#include <stdexcept>
#include <vector>

namespace peers {
namespace {

struct FreeResult {
    void operator()(PGresult *result) const { PQclear(result); }
};

struct Finish {
    void operator()(PGconn *connection) const { PQfinish(connection); }
};

// Prepared statements to wait and to release. Those with an owner have a parameter.
struct Recipe {
    const char *name;
    const char *wait[2];
    const char *release[2];
};

constexpr Recipe recipes[] = {
    {"lease",
     {"CALL lease_acquire('turn', $1, '1 min')", nullptr},
     {"SELECT lease_release('turn', $1)", nullptr}},
    {"advisory_lock",
     {"SELECT pg_advisory_lock(2)", "SELECT pg_logical_emit_message(true, 'bench', 'x')"},
     {"SELECT pg_advisory_unlock(2)", nullptr}},
    {"for_update",
     {"BEGIN", "SELECT lock_until FROM shedlock WHERE name = 'turn' FOR UPDATE"},
     {"COMMIT", nullptr}},
};

using Connection = std::unique_ptr<PGconn, Finish>;

Connection connect() {
    Connection connection(PQconnectdb(""));
    if (PQstatus(connection.get()) != CONNECTION_OK)
        throw std::runtime_error(PQerrorMessage(connection.get()));
    return connection;
}

using Result = std::unique_ptr<PGresult, FreeResult>;

Result require_success(const Connection &connection, PGresult *raw) {
    Result result(raw);
    const ExecStatusType status = PQresultStatus(raw);
    if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK)
        throw std::runtime_error(PQerrorMessage(connection.get()));
    return result;
}

// Runs a pgbench script with prepared statements, one on each line. A statement may have one of the
// variables :client_id, :size and :n. Instead of running \set, this class counts :n from 1 to
// :size.
class Script : public AsyncClient {
public:
    Script(const std::string &path, int client, int size, int operations)
        : connection(connect()), client(client), size(size), operations(operations) {
        static const std::regex variable(R"(:(client_id|size|n)\b)");
        std::ifstream file(path);
        for (std::string line; std::getline(file, line);) {
            if (line.empty() || line[0] == '\\')
                continue;
            std::smatch match;
            std::regex_search(line, match, variable);
            const std::string name = "s" + std::to_string(statements.size());
            const std::string text = std::regex_replace(line, variable, "$$1");
            require_success(connection,
                            PQprepare(connection.get(), name.c_str(), text.c_str(), 0, nullptr));
            statements.push_back({name, match.str(1)});
        }
        if (statements.empty())
            throw std::runtime_error("there are no statements in " + path);
    }

    int socket() const override { return PQsocket(connection.get()); }

    void send() override {
        const auto &[name, variable] = statements[next];
        const std::string value = std::to_string(value_of(variable));
        const char *parameters[] = {value.c_str()};
        if (!PQsendQueryPrepared(connection.get(), name.c_str(), variable.empty() ? 0 : 1,
                                 parameters, nullptr, nullptr, 0))
            throw std::runtime_error(PQerrorMessage(connection.get()));
    }

    int receive() override {
        PQconsumeInput(connection.get()); // or else PQgetResult polls the socket again
        while (PGresult *result = PQgetResult(connection.get()))
            require_success(connection, result);
        next = (next + 1) % statements.size();
        return next == 0 ? operations : 0;
    }

private:
    struct Statement {
        std::string name;
        std::string variable;
    };

    int value_of(const std::string &variable) {
        if (variable == "n")
            return n = n % size + 1;
        return variable == "size" ? size : client;
    }

    Connection connection;
    int client;
    int size;
    int operations;
    int n = 0;
    std::vector<Statement> statements;
    std::size_t next = 0;
};

class Postgres : public Waiter {
public:
    Postgres(const Recipe &recipe, std::string owner)
        : connection(connect()), recipe(recipe), owner(std::move(owner)) {
        for (const char *statement :
             {recipe.wait[0], recipe.wait[1], recipe.release[0], recipe.release[1]})
            if (statement)
                check(PQprepare(connection.get(), statement, statement, 0, nullptr), "");
    }

    void wait() override {
        run(recipe.wait[0], "");
        run(recipe.wait[1], "");
    }

    void release() override {
        run(recipe.release[0], "t");
        run(recipe.release[1], "t");
    }

private:
    // Checks the first column of the row if a value is expected.
    void check(PGresult *raw, const std::string &expected) {
        const Result result = require_success(connection, raw);
        if (!expected.empty() && PQresultStatus(raw) == PGRES_TUPLES_OK &&
            expected != PQgetvalue(result.get(), 0, 0))
            throw std::runtime_error("postgres: the lock was not ours to release");
    }

    void run(const char *statement, const std::string &expected) {
        if (!statement)
            return;
        const char *parameters[] = {owner.c_str()};
        const int count = std::string(statement).find("$1") == std::string::npos ? 0 : 1;
        check(PQexecPrepared(connection.get(), statement, count, parameters, nullptr, nullptr, 0),
              expected);
    }

    Connection connection;
    const Recipe &recipe;
    std::string owner;
};

class FunctionCalls : public Taker {
public:
    explicit FunctionCalls(std::string owner)
        : connection(connect()), owner(std::move(owner)),
          lease_try(oid_of("lease_try(text, text, interval)")),
          lease_release(oid_of("lease_release(text, text, interval, bigint)")) {}

    bool take(const std::string &name) override {
        PQArgBlock arguments[] = {text(name), text(owner), ttl()};
        return call(lease_try, arguments, 3) != 0;
    }

    // NULL for `keep` and `token`. The protocol has NULL as a length of -1.
    void release(const std::string &name) override {
        PQArgBlock arguments[] = {text(name), text(owner), null(), null()};
        if (call(lease_release, arguments, 4) == 0)
            throw std::runtime_error("postgres: the lock was not ours to release");
    }

private:
    static PQArgBlock text(const std::string &value) {
        PQArgBlock argument{static_cast<int>(value.size()), 0, {}};
        argument.u.ptr = reinterpret_cast<int *>(const_cast<char *>(value.data()));
        return argument;
    }

    static PQArgBlock null() { return {-1, 0, {}}; }

    // An interval of 30 s in binary format: 8 bytes of microseconds, then days and months.
    static PQArgBlock ttl() {
        static std::array<unsigned char, 16> bytes{0, 0, 0, 0, 0x01, 0xc9, 0xc3, 0x80};
        PQArgBlock argument{static_cast<int>(bytes.size()), 0, {}};
        argument.u.ptr = reinterpret_cast<int *>(bytes.data());
        return argument;
    }

    int oid_of(const char *function) {
        const char *parameters[] = {function};
        const std::unique_ptr<PGresult, FreeResult> result(
            PQexecParams(connection.get(), "SELECT $1::regprocedure::oid", 1, nullptr, parameters,
                         nullptr, nullptr, 0));
        if (PQresultStatus(result.get()) != PGRES_TUPLES_OK)
            throw std::runtime_error(PQerrorMessage(connection.get()));
        return std::stoi(PQgetvalue(result.get(), 0, 0));
    }

    // The boolean result of the function.
    char call(int function, PQArgBlock *arguments, int count) {
        std::array<int, 4> answer{};
        int length = 0;
        const std::unique_ptr<PGresult, FreeResult> result(
            PQfn(connection.get(), function, answer.data(), &length, 0, arguments, count));
        if (PQresultStatus(result.get()) != PGRES_COMMAND_OK || length != 1)
            throw std::runtime_error(std::string("postgres: ") + PQerrorMessage(connection.get()));
        char value = 0;
        std::memcpy(&value, answer.data(), 1);
        return value;
    }

    Connection connection;
    std::string owner;
    int lease_try;
    int lease_release;
};

} // namespace

std::unique_ptr<AsyncClient> sql_client(const std::string &path, int client, int size,
                                        int operations) {
    return std::make_unique<Script>(path, client, size, operations);
}

std::unique_ptr<Taker> postgres_taker(const std::string &contender, const std::string &owner) {
    return contender == "lease_function_call" ? std::make_unique<FunctionCalls>(owner) : nullptr;
}

std::unique_ptr<Waiter> postgres_waiter(const std::string &contender, const std::string &owner) {
    for (const Recipe &recipe : recipes)
        if (contender == recipe.name)
            return std::make_unique<Postgres>(recipe, owner);
    return nullptr;
}

} // namespace peers

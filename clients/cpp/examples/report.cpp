#include <pg_lease.hpp>
int main() {
    const pg_lease::Leases leases("dbname=jobs");
    leases.run("nightly-report", std::chrono::seconds(30), [](auto &lease) {
        for (int page = 1; page <= 3; page++) {
            lease.check(); // throws pg_lease::Lost if the lease is lost
            std::cout << "page " << page << '\n';
        }
    });
}

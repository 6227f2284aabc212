// The part of the tests that needs C++20. It is linked with files of C++17.
#if __cplusplus >= 202002L
#include <pg_lease.hpp>

bool is_told_to_stop(const pg_lease::Lease &lease) {
    const std::stop_token token = pg_lease::stop_token(lease);
    for (int i = 0; i < 1000 && !token.stop_requested(); i++)
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    return token.stop_requested();
}
#endif

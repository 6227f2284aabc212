// The entry point of the test program, which links all files in this directory.
#define BOOST_TEST_MODULE chaos
#include <boost/test/unit_test.hpp>

#include <cstdlib>

struct TemporaryServer {
    TemporaryServer() {
        if (std::getenv("LEASE_LOG") == nullptr)
            throw boost::unit_test::framework::setup_error(
                "These tests drop the extension and crash the server. Run: make test SUITES=chaos");
    }
};

BOOST_TEST_GLOBAL_FIXTURE(TemporaryServer);

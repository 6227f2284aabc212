# The tests need a server: run ctest through test/harness/beside-server.
find_package(Boost REQUIRED COMPONENTS unit_test_framework)
set(CMAKE_CXX_STANDARD 23)
add_compile_options(-Wall -Wextra -Wpedantic -Wshadow -Werror)

set(sources callbacks.cpp calls.cpp failover.cpp overlap.cpp recipes.cpp schedule.cpp troubles.cpp)
add_executable(tests ${sources})
target_link_libraries(tests pqxx pg_lease Boost::unit_test_framework)

foreach(source ${sources})
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
    file(STRINGS ${source} cases REGEX "^BOOST_AUTO_TEST_CASE")
    list(TRANSFORM cases REPLACE ".*\\((.*)\\).*" "\\1")
    set(wrapper in-database)
    if(source STREQUAL failover.cpp)
        set(wrapper two-servers)
    endif()
    foreach(name ${cases})
        add_test(NAME ${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${wrapper} $<TARGET_FILE:tests> --run_test=${name})
        set_tests_properties(${name} PROPERTIES TIMEOUT 120)
        if(source STREQUAL overlap.cpp) # Overlap depends on how many connections the whole server has.
            set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
        endif()
    endforeach()
endforeach()

# g++-12 is the compiler of Debian 12, whose users get the header as a package.
foreach(compiler g++ g++-12 clang++-22)
    set(name ${compiler}_builds_the_first_example_and_warns_only_of_dropped_leases)
    add_test(NAME ${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/compiler ${compiler} -I${PostgreSQL_INCLUDE_DIR})
    set_tests_properties(${name} PROPERTIES RESOURCE_LOCK nightly-report COST 100)
endforeach()

function(add_refusal_test name)
    add_test(NAME ${name} COMMAND env -u LEASE_SOCKET_DIR ${ARGN})
    set_tests_properties(${name} PROPERTIES PASS_REGULAR_EXPRESSION "These tests change their server")
endfunction()
add_refusal_test(the_tests_refuse_to_start_outside_the_harness $<TARGET_FILE:tests> --run_test=bad_input_*)
add_refusal_test(the_compiler_test_refuses_to_start_outside_the_harness ${CMAKE_CURRENT_SOURCE_DIR}/compiler false)

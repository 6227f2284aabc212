# Installs pg_lease.hpp with files for CMake and pkg-config, or offers the target pg_lease::pg_lease to a
# project that fetches this folder.
# The minimum is the CMake of Debian 12, which builds the package libpg-lease-dev.
cmake_minimum_required(VERSION 3.25...4.4)
project(pg_lease VERSION 1.12.0 LANGUAGES CXX)

find_package(PostgreSQL 14 REQUIRED)
find_package(Threads REQUIRED)
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

add_library(pg_lease INTERFACE)
add_library(pg_lease::pg_lease ALIAS pg_lease)
target_compile_features(pg_lease INTERFACE cxx_std_23)
target_link_libraries(pg_lease INTERFACE PostgreSQL::PostgreSQL Threads::Threads)
target_include_directories(pg_lease INTERFACE
    $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}> $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)

if(PROJECT_IS_TOP_LEVEL)
    set(config ${CMAKE_INSTALL_DATADIR}/cmake/pg_lease)
    # pg_lease.pc is written during the installation, because `cmake --install --prefix` can change the prefix.
    install(CODE "
        set(PROJECT_VERSION ${PROJECT_VERSION})
        set(includedir [[${CMAKE_INSTALL_INCLUDEDIR}]])
        if(NOT IS_ABSOLUTE \"\${includedir}\")
            get_filename_component(includedir \"\${CMAKE_INSTALL_PREFIX}/\${includedir}\" ABSOLUTE)
        endif()
        configure_file([[${CMAKE_CURRENT_SOURCE_DIR}/pg_lease.pc.in]] [[${CMAKE_CURRENT_BINARY_DIR}/pg_lease.pc]] @ONLY)")
    write_basic_package_version_file(pg_leaseConfigVersion.cmake COMPATIBILITY SameMajorVersion ARCH_INDEPENDENT)
    install(FILES pg_lease.hpp pg_lease_pqxx.hpp DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/pg_lease.pc DESTINATION ${CMAKE_INSTALL_DATADIR}/pkgconfig)
    install(FILES pg_leaseConfig.cmake ${CMAKE_CURRENT_BINARY_DIR}/pg_leaseConfigVersion.cmake DESTINATION ${config})
    install(TARGETS pg_lease EXPORT pg_leaseTargets)
    install(EXPORT pg_leaseTargets NAMESPACE pg_lease:: DESTINATION ${config})
endif()

option(PG_LEASE_TESTS "Build the tests, which need Boost.Test and libpqxx" OFF)
if(PG_LEASE_TESTS)
    enable_testing()
    add_subdirectory(test)
endif()

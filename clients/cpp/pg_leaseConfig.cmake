# What find_package(pg_lease) reads
include(CMakeFindDependencyMacro)
find_dependency(PostgreSQL 14)
find_dependency(Threads)
include(${CMAKE_CURRENT_LIST_DIR}/pg_leaseTargets.cmake)

include(FetchContent)
FetchContent_Declare(pg_lease GIT_REPOSITORY URL GIT_TAG main SOURCE_SUBDIR clients/cpp)
FetchContent_MakeAvailable(pg_lease)
target_link_libraries(report pg_lease::pg_lease)

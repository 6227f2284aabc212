#!/bin/sh
# shellcheck disable=SC2046 # the flags are separate words
g++ -std=c++23 report.cpp -o report $(pkg-config --cflags --libs pg_lease)

#!/bin/sh
g++ -std=c++23 -I. -I"$(pg_config --includedir)" report.cpp -o report -lpq -pthread

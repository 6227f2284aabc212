#!/bin/sh
# Installs the hosted script in the database jobs, and checks it. Run it in a clone, as the owner of that database.
set -e
psql -d jobs -v ON_ERROR_STOP=1 -f sql/lease-hosted-plain.sql
leasectl doctor -d jobs --conformance

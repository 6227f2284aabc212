#!/bin/sh
leasectl run nightly-report --once-per 1d --zone Europe/Berlin --start 03:00 --attempts 3 --retry-after 5min --wait 2h -- /usr/local/bin/nightly-report

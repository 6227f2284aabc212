make demo   # processes compete for a job on a temporary server, and one process is killed
make test   # tests the extension and its clients; the last line is "N passed, M failed"

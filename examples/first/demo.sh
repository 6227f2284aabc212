make demo   # machines compete for a job, one dies, and another finishes it
make test   # the last line is "N passed, M failed"

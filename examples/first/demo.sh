make demo   # several machines compete for a job; one dies, and another finishes it
make test

leasectl purge --prefix order- --older-than 10min
leasectl purge --prefix webhook- --older-than 7d --include-last

# Prints the seconds since 1970, with their fraction. Bash 4.4, as in RHEL 8, has no variable for that.
clock() { echo "${EPOCHREALTIME:-$(date +%s.%N)}"; }

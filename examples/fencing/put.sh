# put FILE TOKEN: writes standard input to FILE, unless a larger token has written before.
# The file system must support flock. The token is stored first, so a crash leaves the old content, but never lets a smaller
# token write again.
put() (
    exec 9>>"$1.lock"
    flock 9
    [ "$2" -ge "$(cat "$1.token" 2>/dev/null || echo 0)" ] || exit 75
    cat >"$1.new" && echo "$2" >"$1.token.new" && sync "$1.new" "$1.token.new" &&
        mv "$1.token.new" "$1.token" && mv "$1.new" "$1"
)

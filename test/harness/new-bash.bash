# Ends the script that sources this file if bash is too old for it, as the one of macOS is.
if ((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] < 404)); then
    echo "This script needs bash 4.4 or later, but the first bash in PATH is $BASH_VERSION. On a Mac: brew install bash" >&2
    exit 1
fi

# Checks the symbols of lease.so against the rules for C++ inside the server. Each function takes the library's path,
# and prints the offending symbols. Sourced.

# The library uses no exceptions, destructors of statics, guarded statics or heap of C++.
throws_nothing() {
    local symbols
    symbols=$(nm -D --undefined-only "$1") || return
    ! grep -E ' (_Zn[wa]|_Zd[la]|__cxa_(throw|rethrow|guard|allocate|begin_catch|pure|atexit|thread)|_ZSt[0-9]+__throw|__gxx_personality|_Unwind)' <<<"$symbols"
}

exports_entry_points() {
    local symbols
    symbols=$(nm -D --defined-only "$1") || return
    ! grep -vE " (Pg_magic_func|_PG_init|(pg_finfo_)?(lease|dist_lock)_[a-z_]+${COVERAGE:+|__gcov_.*|mangle_path})\$" <<<"$symbols"
}

# Adapts the parts in sql/runs to the install script. sql/hosted/generate does the same for the hosted script.

# The install script must fail if another role has created an object of the same name.
/^CREATE /s/ OR REPLACE//
/^CREATE /s/ IF NOT EXISTS//

s/@caller@/current_user/
s/^\( *\)PERFORM @set_search_path@/\1PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)\
\1   FROM pg_extension WHERE extname = 'lease'/

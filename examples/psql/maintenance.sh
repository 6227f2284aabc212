owner=$(hostname):$(psql -XAtc 'SELECT gen_random_uuid()') || exit
psql -X -v ON_ERROR_STOP=1 \
    -c "CALL lease_acquire('maintenance', '$owner', '30 s', '1 h')" \
    -c "SELECT 1 / lease_attach('maintenance', '$owner')::int AS attached" \
    -c "REINDEX TABLE CONCURRENTLY events"

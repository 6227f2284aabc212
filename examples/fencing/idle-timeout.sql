ALTER ROLE app SET idle_in_transaction_session_timeout = '10 s';   -- applies to new connections

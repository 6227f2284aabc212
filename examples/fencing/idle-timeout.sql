-- Without autocommit, a client that freezes before its COMMIT blocks the lease that it has acquired, renewed or released.
-- Choose a timeout that is longer than any normal pause between two statements.
ALTER ROLE app SET idle_in_transaction_session_timeout = '10 s';   -- applies to new connections

SELECT lease_token('import', 'a') AS token WHERE lease_try('import', 'a', '30 s') \gset
BEGIN;
SELECT lease_fence('import', :token);   -- passes; your writes go here
--
COMMIT;
SELECT lease_release('import', 'a');
-- t
SELECT lease_fence('import', :token);
-- ERROR:  token 1798312800000003 is not the current token of lease "import"

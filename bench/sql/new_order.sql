-- Takes and releases a new name, and counts a refusal.
SELECT 'order-' || gen_random_uuid() AS name, 'web-1.example.org:4711:' || left(gen_random_uuid()::text, 12) AS owner \gset
SELECT lease_try(:name, :owner, '30 s')::integer AS granted \gset
\if :granted
SELECT lease_release(:name, :owner);
\else
SELECT nextval('refusals');
\endif

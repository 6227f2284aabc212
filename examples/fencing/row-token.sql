INSERT INTO state AS s (id, body, token) VALUES (1, 'new', :token)
ON CONFLICT (id) DO UPDATE SET body = EXCLUDED.body, token = EXCLUDED.token
    WHERE s.token <= EXCLUDED.token;   -- INSERT 0 0: refused

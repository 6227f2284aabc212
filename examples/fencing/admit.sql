-- For the receiving database. The lease's row stays locked until the commit, so later holders wait.
CREATE TABLE highest_token (lease text PRIMARY KEY, token bigint NOT NULL);

CREATE FUNCTION admit(lease text, token bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO highest_token AS h VALUES (admit.lease, admit.token)
    ON CONFLICT ON CONSTRAINT highest_token_pkey
    DO UPDATE SET token = EXCLUDED.token WHERE h.token <= EXCLUDED.token;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'token % of lease "%" is not current', admit.token, admit.lease
            USING ERRCODE = 'LEASE', HINT = 'The lease was lost. Stop the job.';
    END IF;
END $$;

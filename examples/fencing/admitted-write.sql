BEGIN;
SELECT admit('job', :token);
INSERT INTO result VALUES (:token, 'what the job found');
COMMIT;

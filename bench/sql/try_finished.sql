\set key random(1, :runs)
SELECT lease_try_once('job', 'me', '30 s', :key::text);

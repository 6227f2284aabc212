\set key random(greatest(101, :runs / 10), :runs)
\set job :key % 100
SELECT lease_try_once('job ' || :job, 'me', '30 s', :key::text);

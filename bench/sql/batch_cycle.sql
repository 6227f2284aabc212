-- The statement of the libraries, for 16 tries and then for 16 releases. A wrong answer divides by zero.
SELECT lease_release_each(:none, :none, :none), lease_try_each(:names, :owners, :ttls);
SELECT 1 / (lease_release_each(:names, :owners, :keeps) = :ones)::integer, lease_try_each(:none, :none, :none);

\set n :n + 1
SELECT lease_release_each(:none, :none, :none), lease_try_each(string_to_array(replace(btrim(:names, '{}'), 'order', :n), ','), :owners, :ttls);
SELECT 1 / (lease_release_each(string_to_array(replace(btrim(:names, '{}'), 'order', :n), ','), :owners, :keeps) = :ones)::integer, lease_try_each(:none, :none, :none);

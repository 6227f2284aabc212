SELECT name, owner, acquired_at, expiry FROM leases WHERE state = 'held' ORDER BY name;

-- Lets a node that still uses the table shedlock get a lock only together with the lease.
BEGIN;
SET LOCAL search_path = public, pg_temp; -- Write the schemas of shedlock and lease before pg_temp.
CREATE FUNCTION shedlock_takes_lease() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path FROM CURRENT AS $$ -- One role has the leases of all old nodes.
DECLARE
    duration interval := greatest(NEW.lock_until - NEW.locked_at, '0');
BEGIN
    IF TG_OP = 'UPDATE' AND NEW.locked_at = OLD.locked_at THEN
        IF NEW.lock_until <= OLD.lock_until THEN -- unlock, or extend to an earlier time
            PERFORM lease_release(NEW.name, NEW.locked_by, keep => duration);
            RETURN NEW;
        END IF;
        -- Extend the lease by the same time as the lock. After an earlier time, take the lease again.
        SELECT greatest(expiry - clock_timestamp() + (NEW.lock_until - OLD.lock_until), '1 ms') INTO duration FROM leases
        WHERE name = NEW.name AND state IN ('held', 'cooling') AND coalesce(owner, last_owner) = NEW.locked_by;
        IF NOT FOUND OR NOT (lease_renew(NEW.name, NEW.locked_by, duration)
                OR lease_reopen(NEW.name) AND lease_try(NEW.name, NEW.locked_by, duration)) THEN
            RETURN NULL;
        END IF;
    ELSIF TG_OP = 'INSERT' AND (duration = '0' OR EXISTS (SELECT FROM shedlock WHERE name = NEW.name)) THEN
        RETURN NEW; -- takes no lock
    ELSIF NOT lease_try(NEW.name, NEW.locked_by, duration) THEN
        IF TG_OP = 'INSERT' THEN -- ShedLock expects a row after its first try
            INSERT INTO shedlock (name, lock_until, locked_at, locked_by)
            VALUES (NEW.name, NEW.locked_at, NEW.locked_at, NEW.locked_by) ON CONFLICT DO NOTHING;
        END IF;
        RETURN NULL;
    END IF;
    RETURN NEW;
END $$;
REVOKE EXECUTE ON FUNCTION shedlock_takes_lease FROM PUBLIC;
CREATE TRIGGER takes_lease BEFORE INSERT OR UPDATE ON shedlock FOR EACH ROW EXECUTE FUNCTION shedlock_takes_lease();
-- Take the leases of the tasks that run now. Without usingDbTime(), write the time zone of the application.
UPDATE shedlock SET locked_at = timezone('UTC', now()) WHERE lock_until > timezone('UTC', now()) RETURNING name;
COMMIT;

-- Waits for logins that passed the LOGIN check before it was disabled. Their sessions do not show a
-- user in pg_stat_activity yet, and a client can prolong that with post_auth_delay. Those that are
-- still starting after `wait_max` are terminated, as far as the admin may do so with the privileges
-- of the roles in `names`.
DECLARE
  give_up timestamptz := clock_timestamp() + wait_max;
  starting int[];
  process int;
  target name;
BEGIN
  LOOP
    -- A starting session holds a lock on its database until it has reported its user.
    SELECT array_agg(l.pid) INTO starting FROM pg_locks l
    WHERE l.locktype = 'object' AND l.classid = 'pg_database'::regclass AND l.mode = 'RowExclusiveLock'
      AND (starting IS NULL OR l.pid = ANY (starting))
      AND NOT EXISTS (SELECT FROM pg_stat_activity a WHERE a.pid = l.pid AND a.usesysid IS NOT NULL);
    EXIT WHEN starting IS NULL OR clock_timestamp() > give_up;
    PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
  END LOOP;
  IF starting IS NOT NULL THEN
    FOR target IN SELECT rolname FROM pg_roles WHERE rolname = ANY (names) LOOP
      BEGIN
        -- include join.sql
        FOREACH process IN ARRAY starting LOOP
          BEGIN
            PERFORM pg_terminate_backend(process);
          EXCEPTION WHEN insufficient_privilege THEN NULL;
          END;
        END LOOP;
        -- Raising an error rolls back the membership that join.sql granted. The signals have been
        -- sent.
        RAISE SQLSTATE 'TN002';
      EXCEPTION WHEN SQLSTATE 'TN002' THEN NULL;
      END;
    END LOOP;
  END IF;
END;

-- Sets NOLOGIN on the users in `names`, trying for at most `wait_max`. A user can lock its own row
-- of pg_authid by changing its password in an open transaction, so each attempt terminates the
-- user's sessions first. A user that the admin may not alter is left to its revocation statements.
DECLARE
  give_up timestamptz := clock_timestamp() + wait_max;
  pids int[];
  failure text;
  login name;
  is_blocked boolean;
BEGIN
  PERFORM set_config('lock_timeout', lock_attempt_ms::text, true);
  LOOP
    PERFORM pg_stat_clear_snapshot();
    pids := ARRAY(SELECT pid FROM pg_stat_activity WHERE usename = ANY (names));
    -- include terminate.sql
    is_blocked := false;
    FOR login IN SELECT rolname FROM pg_roles WHERE rolname = ANY (names) AND rolcanlogin LOOP
      BEGIN
        EXECUTE format('ALTER ROLE %I NOLOGIN', login);
      EXCEPTION
        WHEN insufficient_privilege OR undefined_object THEN NULL;
        -- "tuple concurrently updated" is an internal error.
        WHEN lock_not_available OR deadlock_detected OR internal_error THEN is_blocked := true;
      END;
      -- One blocked user must not use up the time of the others.
      IF clock_timestamp() > give_up THEN
        SET LOCAL lock_timeout = 1;
      END IF;
    END LOOP;
    EXIT WHEN NOT is_blocked OR clock_timestamp() > give_up;
  END LOOP;
END;

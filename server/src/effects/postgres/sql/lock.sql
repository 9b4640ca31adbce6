-- Takes the advisory lock `lock_key` for the transaction, waiting at most `wait_max`. PostgreSQL
-- lets any user take any advisory lock, so sessions that hold or await it are terminated unless
-- they belong to Tenure.
DECLARE
  original_timeout text := current_setting('lock_timeout');
  give_up timestamptz := clock_timestamp() + wait_max;
  pids int[];
  holders text;
  failure text;
BEGIN
  PERFORM set_config('lock_timeout', lock_attempt_ms::text, true);
  LOOP
    BEGIN
      PERFORM pg_advisory_xact_lock(lock_key);
      EXIT;
    EXCEPTION WHEN lock_not_available THEN
      PERFORM pg_stat_clear_snapshot();
    END;
    -- A session belongs to Tenure if it has this session's user, or is the admin of another
    -- connection. Any client can set application_name, so such an admin must also be able to manage
    -- roles, and must not have a leased user's marker in its role comment.
    SELECT
      array_agg(a.pid) FILTER (WHERE a.usename IS DISTINCT FROM session_user AND (
        a.application_name = 'tenure' AND (u.rolsuper OR u.rolcreaterole)
        AND coalesce(shobj_description(u.oid, 'pg_authid'), '') !~ mark_pattern) IS NOT TRUE),
      string_agg(format('process %s of user %s', a.pid, a.usename), ', ') FILTER (WHERE l.granted)
    INTO pids, holders
    FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid LEFT JOIN pg_roles u ON u.oid = a.usesysid
    WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND (l.classid::bigint << 32 | l.objid::bigint) = lock_key
      AND a.datname = current_database();
    -- include terminate.sql
    IF clock_timestamp() > give_up THEN
      RAISE query_canceled USING MESSAGE = format('timed out waiting for advisory lock %s, held by %s%s',
        lock_key, coalesce(holders, 'another transaction'), ': ' || failure);
    END IF;
  END LOOP;
  PERFORM set_config('lock_timeout', original_timeout, true);
END;

-- Signals the sessions in `pids` to exit, and sets `failure` if some cannot be signalled.
DECLARE
  target name;
  sessions int[];
BEGIN
  FOR target, sessions IN
    SELECT usename, array_agg(pid) FROM pg_stat_activity
    WHERE pid = ANY (pids) AND pid <> pg_backend_pid() GROUP BY usesysid, usename
  LOOP
    BEGIN
      IF target IS NOT NULL AND NOT pg_has_role('pg_signal_backend', 'USAGE') THEN
        -- include join.sql
      END IF;
      PERFORM pg_terminate_backend(pid) FROM unnest(sessions) pid;
      -- Raising an error rolls back the membership that join.sql granted. The signals have been
      -- sent.
      RAISE SQLSTATE 'TN002';
    EXCEPTION
      WHEN SQLSTATE 'TN002' THEN NULL;
      WHEN OTHERS THEN failure := SQLERRM;
    END;
  END LOOP;
END;

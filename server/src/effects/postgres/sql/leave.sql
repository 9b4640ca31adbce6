-- Undoes join.sql for the roles that still exist, and allows the transaction to commit.
DECLARE
  roles oid[] := string_to_array(current_setting('tenure.joined', true), ',');
BEGIN
  IF cardinality(roles) > 0 THEN
    -- include revoke_memberships.sql
    IF current_setting('tenure.restore_noinherit', true) = 'on' THEN
      ALTER ROLE CURRENT_USER NOINHERIT;
    END IF;
    EXECUTE 'CLOSE tenure_guard';
  END IF;
END;

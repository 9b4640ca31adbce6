-- Gives the admin the privileges of the role `target`, if the admin may grant them to itself. The
-- membership must never be committed: it also puts the admin into the role's groups, which
-- pg_hba.conf may treat differently.
DECLARE
  parent name;
BEGIN
  IF NOT pg_has_role(target, 'USAGE') THEN
    -- Memberships cannot form a cycle, so the role first leaves any group that makes it a member of
    -- the admin.
    FOR parent IN
      SELECT pg_get_userbyid(m.roleid) FROM pg_auth_members m JOIN pg_roles u ON u.oid = m.member
      WHERE u.rolname = target AND pg_has_role(m.roleid, current_user, 'MEMBER')
    LOOP
      EXECUTE format('REVOKE %I FROM %I', parent, target);
    END LOOP;
    IF current_setting('server_version_num')::int >= 160000 THEN
      EXECUTE format('GRANT %I TO CURRENT_USER WITH INHERIT TRUE, SET TRUE', target);
    ELSE
      EXECUTE format('GRANT %I TO CURRENT_USER', target);
      IF NOT pg_has_role(target, 'USAGE') THEN
        ALTER ROLE CURRENT_USER INHERIT;
        SET LOCAL tenure.restore_noinherit = 'on';
      END IF;
    END IF;
    IF coalesce(current_setting('tenure.joined', true), '') = '' THEN
      -- A holdable cursor runs at commit. This one fails, so nothing commits until leave.sql has
      -- closed it.
      EXECUTE 'DECLARE tenure_guard CURSOR WITH HOLD FOR SELECT current_setting(''tenure_commit_guard'')';
    END IF;
    PERFORM set_config('tenure.joined', concat_ws(',', nullif(current_setting('tenure.joined', true), ''), oid), true)
    FROM pg_roles WHERE rolname = target;
  END IF;
EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation THEN
  NULL;
END;

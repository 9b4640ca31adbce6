-- Fails unless the admin can revoke every user that can log in and was created through this
-- connection. `connection_pattern` matches the marker in the role comment of those users.
DECLARE
  admin pg_roles := (SELECT r FROM pg_roles r WHERE rolname = current_user);
  needs_admin_option boolean := current_setting('server_version_num')::int >= 160000;
  total bigint;
  example name;
BEGIN
  SELECT count(*), min(u.rolname::text) INTO total, example
  FROM pg_roles u JOIN pg_shdescription d ON d.objoid = u.oid AND d.classoid = 'pg_authid'::regclass
  WHERE u.rolcanlogin AND d.description ~ connection_pattern AND NOT admin.rolsuper
    AND (u.rolsuper OR NOT admin.rolcreaterole OR needs_admin_option AND NOT EXISTS (
      SELECT FROM pg_auth_members m WHERE m.roleid = u.oid AND m.admin_option AND pg_has_role(m.member, 'USAGE')));
  IF total > 0 THEN
    RAISE EXCEPTION '% cannot revoke % of the users that this connection created, such as %: it needs CREATEROLE%',
      quote_ident(current_user), total, quote_ident(example),
      CASE WHEN needs_admin_option THEN ' and ADMIN OPTION on each user' ELSE '' END;
  END IF;
END;

-- Earlier releases committed the admin's membership in each user that they revoked. This script
-- removes that membership from the revoked users that still exist: the roles that cannot log in and
-- have Tenure's marker in their comment.
DECLARE
  roles oid[] := ARRAY(
    SELECT u.oid FROM pg_auth_members m JOIN pg_roles u ON u.oid = m.roleid
    WHERE m.member = (SELECT oid FROM pg_roles WHERE rolname = current_user) AND NOT m.admin_option
      AND NOT u.rolcanlogin AND shobj_description(u.oid, 'pg_authid') ~ mark_pattern);
BEGIN
  -- include revoke_memberships.sql
EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
  NULL;
END;

-- Revokes the memberships in `roles` that the admin granted to itself. Grants WITH ADMIN OPTION
-- stay: from PostgreSQL 16 on, the admin needs them to manage the role.
DECLARE
  membership record;
BEGIN
  FOR membership IN
    SELECT pg_get_userbyid(roleid) AS role_name, pg_get_userbyid(grantor) AS grantor_name FROM pg_auth_members
    WHERE roleid = ANY (roles) AND member = (SELECT oid FROM pg_roles WHERE rolname = current_user)
      AND NOT admin_option AND pg_has_role(grantor, 'USAGE')
  LOOP
    EXECUTE format('REVOKE %I FROM CURRENT_USER GRANTED BY %I', membership.role_name, membership.grantor_name);
  END LOOP;
END;

-- Transfers the objects of the users in `names` to roles without privileges, one for each path in
-- `sources`, which lists the API path that issued each user. Functions, views and index expressions
-- can run as their owner. The owner is therefore never the admin, and is not shared with the users
-- of another Tenure role.
DECLARE
  this_database oid := (SELECT oid FROM pg_database WHERE datname = current_database());
  leased record;
  new_owner name;
  schemas text;
BEGIN
  FOR leased IN
    SELECT u.oid, u.rolname, x.source FROM unnest(names, sources) x (username, source)
    JOIN pg_roles u ON u.rolname = x.username
    WHERE EXISTS (
      SELECT FROM pg_shdepend d
      WHERE d.refclassid = 'pg_authid'::regclass AND d.refobjid = u.oid AND d.deptype = 'o'
        AND d.dbid IN (0, this_database)
        AND d.classid NOT IN ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass))
  LOOP
    new_owner := 'tenure_owner_'
      || left(encode(sha256(convert_to(format('%I %s', current_user, leased.source), 'UTF8')), 'hex'), 16);
    IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = new_owner) THEN
      EXECUTE format('CREATE ROLE %I NOLOGIN', new_owner);
      EXECUTE format('COMMENT ON ROLE %I IS %L', new_owner, 'Owns the objects of revoked users of ' || leased.source);
    END IF;
    schemas := NULL;
    IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
      -- This membership stays, so that the admin can still manage the objects and grant access to
      -- them.
      EXECUTE format('GRANT %I TO CURRENT_USER %s', new_owner,
        CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'WITH INHERIT TRUE, SET TRUE' END);
      -- A new owner needs CREATE on the object's schema. It inherits that privilege from the user
      -- until the user is dropped. Failing that, the admin grants it for the duration of the
      -- transfer.
      IF pg_has_role(leased.oid, new_owner, 'MEMBER') THEN
        EXECUTE format('REVOKE %I FROM %I', new_owner, leased.rolname);
      END IF;
      IF NOT pg_has_role(leased.oid, new_owner, 'MEMBER') THEN
        EXECUTE format('GRANT %I TO %I', leased.rolname, new_owner);
      END IF;
      SELECT string_agg(DISTINCT quote_ident(n.nspname), ', ') INTO schemas
      FROM pg_shdepend d, pg_identify_object(d.classid, d.objid, 0) o, pg_namespace n
      WHERE d.refclassid = 'pg_authid'::regclass AND d.refobjid = leased.oid AND d.deptype = 'o'
        AND d.dbid = this_database AND quote_ident(n.nspname) = o.schema
        AND NOT has_schema_privilege(new_owner, n.oid, 'CREATE')
        AND has_schema_privilege(n.oid, 'CREATE WITH GRANT OPTION');
    END IF;
    IF schemas IS NOT NULL THEN
      EXECUTE format('GRANT CREATE ON SCHEMA %s TO %I', schemas, new_owner);
    END IF;
    EXECUTE format('REASSIGN OWNED BY %I TO %I', leased.rolname, new_owner);
    IF schemas IS NOT NULL THEN
      EXECUTE format('REVOKE CREATE ON SCHEMA %s FROM %I', schemas, new_owner);
    END IF;
  END LOOP;
END;

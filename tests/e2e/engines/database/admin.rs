//! The PostgreSQL admin user of a database connection keeps its access, and can always revoke the
//! users that Tenure has issued.

use super::fixture::{DISABLE_LOGIN_SQL, Fixture, expect_error};
use super::*;
use crate::run;

/// Counts the admin's memberships in the roles of leased users, except those that PostgreSQL 16
/// gives to a role's creator.
const COUNT_MEMBERSHIPS_SQL: &str = "SELECT count(*) FROM pg_auth_members
    WHERE member = 'admin'::regrole AND pg_get_userbyid(roleid) LIKE 'v-%' AND NOT admin_option";

/// Creates a group that, like `rds_iam`, can be barred from password logins, and that the admin can
/// grant only through a function.
const CREATE_BARRED_GROUP_SQL: &str = "CREATE ROLE by_ticket;
    CREATE FUNCTION enrol(username text) RETURNS void SECURITY DEFINER LANGUAGE plpgsql
    AS $$ BEGIN EXECUTE format('GRANT by_ticket TO %I', username); END $$";

#[test]
#[ignore = "system: other programs"]
fn membership_in_a_leased_user_is_never_committed() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql(CREATE_BARRED_GROUP_SQL)?;
        // From PostgreSQL 16 on, a role's creator becomes a member of it. Creating a user in
        // the group would then put the admin into the group too, so bar the group only on
        // earlier versions.
        if !db.database.needs_admin_option()? {
            db.database.prepend_hba_rule("host all +by_ticket all reject")?;
        }
        let needs_membership = format!(r#"DROP OWNED BY "{{{{name}}}}"; {DISABLE_LOGIN_SQL}"#);
        for (revocation, error) in [
            (needs_membership.clone(), None),
            (format!("BEGIN; {needs_membership}; COMMIT;"), None),
            (format!("{DISABLE_LOGIN_SQL}; SET ROLE app"), None),
            (r#"ALTER ROLE "{{name}}" RENAME TO "v-renamed""#.to_owned(), None),
            ("SELECT 1; COMMIT; SELECT 1 / 0".to_owned(), Some("division by zero")),
            ("SELECT 1; END; SELECT 1 / 0".to_owned(), Some("division by zero")),
            ("SELECT 1; COMMIT AND NO CHAIN".to_owned(), Some("must not commit")),
        ] {
            db.database.sql("GRANT app TO admin")?;
            db.write_role("analyst", "SELECT enrol('{{name}}')", &revocation).await?;
            let user = db.issue("analyst").await?;
            match error {
                None => db.revoke_fully(&user).await?,
                Some(error) => expect_error(db.revoke(&user).await?, error)?,
            }
            db.expect_query(COUNT_MEMBERSHIPS_SQL, "0")?;
            ensure!(
                db.database.can_log_in("admin", "admin-pw"),
                "the admin is locked out after {revocation}"
            );
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_user_in_a_barred_group_never_locks_the_admin_out() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql(CREATE_BARRED_GROUP_SQL)?;
        db.write_role("analyst", "SELECT enrol('{{name}}')", DISABLE_LOGIN_SQL).await?;
        // Without a `pg_hba.conf` rule that rejects the group, its members are ordinary users.
        let user = db.issue("analyst").await?;
        db.revoke_fully(&user).await?;
        db.database.sql(&format!(r#"DROP ROLE "{}""#, user.name))?;
        db.database.prepend_hba_rule("host all +by_ticket all reject")?;
        let response = db.http.request("GET", "db/creds/analyst", "").await?;
        if db.database.needs_admin_option()? {
            expect_error(response, "made the admin a member of by_ticket")?;
            db.expect_query("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'", "0")?;
        } else {
            db.revoke_fully(&User::from_response(&response)?).await?;
        }
        db.expect_query("SELECT pg_has_role('admin', 'by_ticket', 'MEMBER')", "f")?;
        db.http.request("POST", "db/reset/pg", "").await?;
        db.issue("app").await.map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn memberships_from_earlier_releases_are_removed() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.write_role("kept", "", DISABLE_LOGIN_SQL).await?;
        let revoked = db.issue("kept").await?;
        db.revoke_fully(&revoked).await?;
        let live = db.issue("kept").await?;
        // Earlier Tenure releases left the admin a member of each revoked user's role, as the
        // first grant simulates. The other two grants simulate memberships that an operator
        // added, which must remain.
        let grants = format!(
            r#"CREATE ROLE "v-unmarked"; GRANT "{}", "{}", "v-unmarked" TO CURRENT_USER"#,
            revoked.name, live.name
        );
        db.run_as(("admin", "admin-pw"), &grants)?;
        db.expect_query(COUNT_MEMBERSHIPS_SQL, "3")?;
        let user = db.issue("app").await?;
        db.revoke_fully(&user).await?;
        db.expect_query(COUNT_MEMBERSHIPS_SQL, "2")?;
        db.expect_query(&format!("SELECT pg_has_role('admin', '{}', 'USAGE')", revoked.name), "f")
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_new_admin_must_be_able_to_revoke_the_existing_users() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql("CREATE ROLE successor LOGIN PASSWORD 'next-pw'")?;
        let user = db.issue("app").await?;
        let _session = db.open_session(&user, "").await?;
        let successor = json!({"username": "successor", "password": "next-pw"});
        let mut unverified = successor.clone();
        unverified["verify_connection"] = json!(false);
        let url = format!(
            "postgresql://successor:next-pw@{}/postgres?sslmode=disable",
            db.database.address
        );
        for change in [successor.clone(), unverified, json!({"connection_url": url})] {
            expect_error(db.configure(change).await?, "cannot revoke 1 of the users")?;
        }
        db.database.sql("ALTER ROLE successor CREATEROLE")?;
        if db.database.needs_admin_option()? {
            expect_error(db.configure(successor.clone()).await?, "ADMIN OPTION")?;
            db.database.sql("GRANT admin TO successor")?;
        }
        db.configure(successor).await?.must_be(204)?;
        let renewal = json!({"lease_id": user.lease}).to_string();
        db.http.request("POST", "sys/leases/renew", &renewal).await?.must_be(200)?;
        db.revoke_fully(&user).await?;
        wait_for_no_users(&db.database).await
    });
}

//! The engine works through a pooler, and with the restricted admins of managed databases.

use super::fixture::Fixture;
use super::*;
use crate::{TestResult, run};

/// Issues, renews and revokes a user that has an open session, and rotates the password of the
/// static role `report`.
async fn check_lifecycle(db: &mut Fixture, role: &str, extra: &str) -> TestResult {
    let user = db.issue(role).await?;
    db.run_as(user.credentials(), &format!("SELECT * FROM orders; {extra}"))?;
    let _session = db.open_session(&user, "").await?;
    let renewal = json!({"lease_id": user.lease}).to_string();
    db.http.request("POST", "sys/leases/renew", &renewal).await?.must_be(200)?;
    db.revoke_fully(&user).await?;
    ensure!(db.database.users()?.is_empty(), "the user still exists");

    let report = r#"{"db_name": "pg", "username": "report", "rotation_period": "24h"}"#;
    db.http.request("POST", "db/static-roles/report", report).await?.must_be(204)?;
    db.http.request("POST", "db/rotate-role/report", "").await?.must_be(204)?;
    let current = db.http.request("GET", "db/static-creds/report", "").await?;
    db.run_as(("report", &current.text("/data/password")?), "SELECT 1").map(drop)
}

#[test]
#[ignore = "system: other programs"]
fn pgbouncer_in_transaction_mode_serves_every_operation() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.database.sql("CREATE ROLE report LOGIN; GRANT report TO admin WITH ADMIN OPTION")?;
        let (_pgbouncer, address) = db.database.start_pgbouncer()?;
        let url = format!(
            "postgresql://{address}/postgres?sslmode=disable&default_query_exec_mode=simple_protocol"
        );
        db.configure(json!({"connection_url": url})).await?.must_be(204)?;
        let connections = "SELECT count(*) >= 3 FROM pg_stat_activity WHERE usename = 'admin'";
        db.issue("app").await?;
        wait_until("the pool has several connections", DB_TIMEOUT, async || {
            db.expect_query(connections, "t")
        })
        .await?;
        for _ in 0..4 {
            db.issue("app").await?;
        }
        db.http.request("POST", "sys/leases/revoke-prefix/db", "").await?.must_be(204)?;
        check_lifecycle(&mut db, "app", "").await?;

        // Other clients of the pool do not inherit Tenure's settings.
        for _ in 0..4 {
            let mut client =
                db.database.as_user_at(address, ("admin", "admin-pw"), "SHOW statement_timeout");
            let output = client.output()?;
            ensure!(output.stdout == b"0\n", "{output:?}");
        }
        db.http.request("POST", "db/rotate-root/pg", "").await?.must_be(204)?;
        ensure!(!db.database.can_log_in("admin", "admin-pw"), "the old password works");
        db.issue("app").await.map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn the_admin_of_a_managed_database_serves_every_operation() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        // As on RDS, Cloud SQL and Azure, the admin gets its privileges from a group, and is not a
        // superuser. Azure's single servers append the server name to the user name.
        db.database.sql(
            r#"CREATE ROLE cloud_superuser CREATEROLE CREATEDB IN ROLE pg_monitor, pg_signal_backend;
            ALTER DATABASE postgres OWNER TO cloud_superuser;
            ALTER SCHEMA public OWNER TO cloud_superuser; ALTER TABLE orders OWNER TO cloud_superuser;
            REVOKE ALL ON DATABASE postgres FROM PUBLIC; REVOKE ALL ON SCHEMA public FROM PUBLIC;
            CREATE ROLE "master@server" LOGIN CREATEROLE CREATEDB PASSWORD 'p@ss/word';
            GRANT cloud_superuser TO "master@server" WITH ADMIN OPTION"#,
        )?;
        let master = ("master@server", "p@ss/word");
        db.run_as(
            master,
            "CREATE ROLE report LOGIN; GRANT CONNECT ON DATABASE postgres TO report",
        )?;
        let url = format!(
            "postgresql://{{{{username}}}}@server:{{{{password}}}}@{}/postgres?sslmode=disable",
            db.database.address
        );
        let connection = json!({"connection_url": url, "username": "master", "password": master.1});
        db.configure(connection).await?.must_be(204)?;
        for (grants, table) in [
            (
                r#"GRANT CONNECT ON DATABASE postgres TO "{{name}}"; GRANT ALL ON SCHEMA public TO "{{name}}";
                GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}";
                ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO "{{name}}""#,
                "first",
            ),
            (r#"GRANT cloud_superuser TO "{{name}}""#, "second"),
        ] {
            let creation = r#"CREATE USER "{{name}}" WITH ENCRYPTED PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"#;
            write_role(&mut db.http, "cloud", json!({"creation_statements": [creation, grants]}))
                .await?;
            check_lifecycle(&mut db, "cloud", &format!("CREATE TABLE {table} (id int)")).await?;
            db.expect_query(&format!("SELECT count(*) FROM {table}"), "0")?;
        }
        Ok(())
    });
}

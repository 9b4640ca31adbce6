//! Rotation of root and static role passwords. Tenure always knows the valid password, whatever is
//! interrupted.

use super::{broken_off::making, *};
use crate::run;

/// A rotation statement that takes two seconds.
const SLOW: &str = r#"ALTER ROLE "{{name}}" PASSWORD '{{password}}'; SELECT pg_sleep(2)"#;
const ROTATE: &str = "db/rotate-root/pg";

/// Repeats a call until it returns `status`.
async fn answered(http: &mut Http, (method, path): (&str, &str), status: u16) -> Outcome<()> {
    let what = format!("{method} {path}: {status}");
    until(&what, BOUND, async || {
        let answer = http.ask(method, path, "").await?;
        answer.must_be(status).map(drop)
    })
    .await
}

/// After an interrupted rotation, Tenure must try both the old and the new password.
#[test]
fn no_admin_password_is_lost() {
    run("database::rotation::no_admin_password", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        http.ask("POST", ROTATE, "").await?.must_be(204)?;
        ensure(!database.admits("admin", "admin-pw"), || {
            "the old password still works".into()
        })?;
        http.ask("GET", "db/creds/app", "").await?.must_be(200)?;
        let slow = json!({
            "plugin_name": "postgresql-database-plugin",
            "root_rotation_statements": [SLOW],
        });
        let written = http.ask("POST", "db/config/pg", &slow.to_string()).await?;
        written.must_be(204)?;

        // The database stalls during the rotation, and resumes after the deadline.
        let root = cluster.root();
        let standby = cluster.standby().await?;
        let mut caller = Http::to(&cluster, standby, root.expose()).await?;
        let asked = tokio::spawn(async move { caller.ask("POST", ROTATE, "").await });
        let pid = making(&database).await?;
        database.signal(&pid, true)?;
        let answer = asked.await.map_err(text)??;
        database.signal(&pid, false)?;
        ensure(answer.status == 503, || format!("{answer:?}"))?;
        answered(&mut http, ("GET", "db/creds/app"), 200).await?;
        scenario.say("the old password is used after the database stalled");
        answered(&mut http, ("POST", ROTATE), 204).await?;

        // The active node dies during the rotation, and the database completes it.
        let active = cluster.wait_active().await?;
        let mut caller = Http::to(&cluster, active, root.expose()).await?;
        let asked = tokio::spawn(async move { caller.ask("POST", ROTATE, "").await });
        making(&database).await?;
        cluster.node_mut(active)?.kill();
        let answer = asked.await.map_err(text)?;
        ensure(answer.is_err(), || format!("{answer:?}"))?;
        let next = cluster.wait_active_but(&[active]).await?;
        until("the database has finished the rotation", BOUND, async || {
            let busy = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
            ensure(database.sql(busy)?.is_empty(), || "not yet".into())
        })
        .await?;
        let mut http = Http::to(&cluster, next, root.expose()).await?;
        answered(&mut http, ("GET", "db/creds/app"), 200).await?;
        scenario.say("the new password is used after the active node died");
        answered(&mut http, ("POST", ROTATE), 204).await?;
        let made = http.ask("GET", "db/creds/app", "").await?;
        made.must_be(200).map(drop)
    });
}

/// Fails if a retried rotation generates a new password instead of reusing the one that it already
/// sent to the database.
#[test]
fn a_static_role_has_a_new_password_now_and_then() {
    run("database::rotation::static_role_password_rotates_periodically", async |scenario| {
        let (mut cluster, database, mut http) = with_database(scenario, ("1h", "1h")).await?;
        database.sql(
            "CREATE ROLE report LOGIN PASSWORD 'first'; GRANT report TO admin WITH ADMIN OPTION;
            CREATE TABLE rotations (password text, at timestamptz DEFAULT clock_timestamp());
            GRANT INSERT ON rotations TO admin",
        )?;
        let plain = json!({
            "plugin_name": "postgresql-database-plugin",
            "password_authentication": "password",
        });
        let written = http.ask("POST", "db/config/pg", &plain.to_string()).await?;
        written.must_be(204)?;
        let role = |user: &str, statements: &str| {
            json!({
                "db_name": "pg",
                "username": user,
                "rotation_period": "8s",
                "rotation_statements": [statements],
            })
            .to_string()
        };
        // A static role requires an existing user.
        let nobody = role("nobody-knows", SLOW);
        let refused = http.ask("POST", "db/static-roles/none", &nobody).await?;
        refused.must_be(400)?;
        http.ask("GET", "db/static-roles/none", "")
            .await?
            .must_be(404)?;
        let noted = format!("{SLOW}; INSERT INTO rotations VALUES ('{{{{password}}}}')");
        let written = http
            .ask("POST", "db/static-roles/report", &role("report", &noted))
            .await?;
        written.must_be(204)?;
        ensure(!database.admits("report", "first"), || {
            "the first password still works".into()
        })?;
        let known = http.ask("GET", "db/static-creds/report", "").await?;
        let known = known.must_be(200)?.text("/data/password")?;
        ensure(database.admits("report", &known), || {
            "the returned password is rejected".into()
        })?;

        // The active node dies during the next scheduled rotation.
        making(&database).await?;
        let mut http = fail_over(&mut cluster).await?;
        scenario.say("the active node died while a password was changed");
        let last = "SELECT password FROM rotations ORDER BY at DESC LIMIT 1";
        let begun = until("the database has finished the rotation", BOUND, async || {
            match database.sql(last)? {
                password if password != known => Ok(password),
                _ => Err("not yet".to_owned()),
            }
        })
        .await?;
        // The next active node completes the rotation with the same password, and then continues
        // the schedule.
        let shown = until("the password is known", BOUND, async || {
            let shown = http.ask("GET", "db/static-creds/report", "").await?;
            let shown = shown.must_be(200)?.text("/data/password")?;
            ensure(database.admits("report", &shown), || "it is rejected".into())?;
            Ok::<_, String>(shown)
        })
        .await?;
        ensure(shown == begun, || "a different password was set".into())?;
        until("it is changed again", BOUND, async || {
            let shown = http.ask("GET", "db/static-creds/report", "").await?;
            let shown = shown.must_be(200)?.text("/data/password")?;
            ensure(shown != begun, || "not yet".into())
        })
        .await?;
        answered(&mut http, ("POST", "db/rotate-role/report"), 204).await?;
        let shown = http.ask("GET", "db/static-creds/report", "").await?;
        let shown = shown.must_be(200)?;
        ensure(shown.json()["data"]["rotation_period"] == 8, || {
            format!("{shown:?}")
        })?;
        let password = shown.text("/data/password")?;
        ensure(database.admits("report", &password), || {
            "the manually rotated password is rejected".into()
        })
    });
}

//! Users whose leases are lost in a snapshot restore. A quorum recovery starts the same search.

use super::*;
use crate::TestResult;
use crate::operations::backup::{restore, save};

#[test]
#[ignore = "system: other programs"]
fn only_users_without_a_lease_are_dropped() {
    run(async |scenario| {
        let mut db = Fixture::start(scenario).await?;
        db.write_role("limited", "limited", (CREATE_USER, "")).await?;
        let (leased, leased_by_limited) = (db.issue("app").await?, db.issue("limited").await?);
        let root = db.cluster.client()?;
        let snapshot = save(&root).await?;

        let two_hosts = format!("{CREATE_USER} CREATE USER '{{{{name}}}}'@'11.%'");
        let lost = db.issue_with("admin", (&two_hosts, "")).await?;
        let _session = db.open_session(&lost.name, &lost.password).await?;
        let lost_by_limited = db.issue("limited").await?;
        let keep = "ALTER USER '{{name}}' ACCOUNT LOCK";
        let kept = db.issue_with("admin", (CREATE_USER, keep)).await?;
        db.revoke_leaving(&kept, "%").await?;
        // These accounts resemble leased ones, but belong to a person.
        let adopted = db.issue("app").await?;
        db.database.sql(&format!(
            "CREATE USER '{}'@'10.%', 'v-root-app-person'; RENAME USER '{}' TO adopted",
            lost.name, adopted.name
        ))?;

        restore(&root, &snapshot, false).await?;
        db.cluster.wait_active().await?;
        root.resume_expiration().await?;
        // The limited admin cannot list accounts.
        wait_for_problem(&mut db, true).await?;
        db.expect_hosts(&lost_by_limited.name, "%")?;
        db.database.sql("GRANT SELECT ON mysql.user TO limited")?;
        wait_for_problem(&mut db, false).await?;

        db.expect_hosts(&lost.name, "10.%")?;
        db.expect_query(&count_sessions_sql(&lost.name), "0")?;
        db.expect_hosts(&lost_by_limited.name, "")?;
        for name in [
            leased.name.as_str(),
            &leased_by_limited.name,
            &kept.name,
            "adopted",
            "v-root-app-person",
        ] {
            db.expect_hosts(name, "%")?;
        }
        Ok(())
    });
}

async fn wait_for_problem(db: &mut Fixture, is_expected: bool) -> TestResult {
    wait_until("the problem has changed", 2 * DB_TIMEOUT, async || {
        let health = db.http.request("GET", "sys/health", "").await?.body;
        ensure!(health.contains("unleased_database_users") == is_expected, "{health}");
        Ok(())
    })
    .await?;
    Ok(())
}

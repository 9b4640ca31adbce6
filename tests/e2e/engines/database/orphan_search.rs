//! The search for users without a lease covers each connection once per restore or recovery.

use super::*;
use crate::cluster::fence::{operator, recover, wait_for_problem};
use crate::operations::backup::{restore, save};
use crate::run;
use crate::upgrade::fixture::Fixture as StoredData;

const PROBLEM: &str = "unleased_database_users";
/// Logged once the completion is stored.
const COMPLETE: &str = "the search for database users without a lease is complete";

/// Adds a connection, and a role with the same name.
async fn add_connection(http: &mut Http, name: &str, database: &Postgres) -> TestResult {
    configure_connection(http, name, database).await?;

    let role = json!({"db_name": name, "creation_statements": CREATION}).to_string();
    http.request("POST", &format!("db/roles/{name}"), &role).await?.must_be(204).map(drop)
}

/// Points a connection at a database that does not exist.
async fn break_connection(http: &mut Http, name: &str, database: &Postgres) -> TestResult {
    let mut fields = database.connection();
    let url = fields["connection_url"].as_str().ok_or("no URL")?.replace("/postgres?", "/absent?");
    fields["connection_url"] = json!(url);
    fields["verify_connection"] = json!(false);

    let path = format!("db/config/{name}");
    let written = http.request("POST", &path, &fields.to_string()).await?;
    ensure!(written.status < 300, "{written:?}");
    Ok(())
}

async fn issue(http: &mut Http, role: &str) -> TestResult<String> {
    http.request("GET", &format!("db/creds/{role}"), "").await?.text("/data/username")
}

/// Creates a user that any search of the role's connection drops. Its marker names an unknown lease,
/// and has no time of issue.
async fn plant_orphan(http: &mut Http, role: &str, database: &Postgres) -> TestResult<String> {
    let name = issue(http, role).await?;
    let marker = database.sql(&format!(
        "SELECT split_part(shobj_description(oid, 'pg_authid'), ' ', 1) FROM pg_roles
        WHERE rolname = '{name}'"
    ))?;

    database.sql(&format!(r#"COMMENT ON ROLE "{name}" IS '{marker}{}'"#, "00".repeat(16)))?;
    Ok(name)
}

async fn restore_and_resume(cluster: &mut ServerCluster, snapshot: &[u8]) -> TestResult {
    let client = cluster.client()?;
    restore(&client, snapshot, false).await?;

    cluster.wait_active().await?;
    client.resume_expiration().await?;
    Ok(())
}

/// Waits until the active node has tried every pending connection, and one has failed.
async fn wait_for_failed_pass(cluster: &mut ServerCluster) -> TestResult {
    let active = cluster.wait_active().await?;
    wait_for_problem(cluster, active, PROBLEM, true).await
}

async fn wait_for_completion(cluster: &mut ServerCluster) -> TestResult {
    let active = cluster.wait_active().await?;
    Ok(cluster.node(active)?.wait_for_log(COMPLETE).await?)
}

async fn reactivate(cluster: &mut ServerCluster) -> TestResult {
    cluster.node_mut(0)?.kill();
    cluster.restart(0).await?;
    cluster.unseal(0).await?;
    cluster.wait_active().await?;
    Ok(())
}

fn ensure_users(database: &Postgres, expected: &[&str]) -> TestResult {
    let mut users = database.users()?;
    users.sort();

    ensure!(users == expected, "got {users:?}, expected {expected:?}");
    Ok(())
}

#[test]
#[ignore = "system: other programs"]
fn a_failover_continues_with_only_the_pending_connections() {
    run(async |scenario| {
        let (mut cluster, up, mut http) = with_server::<Postgres>(scenario, ("1h", "1h")).await?;
        let mut down = Postgres::launch(scenario)?;
        add_connection(&mut http, "down", &down).await?;

        let snapshot = save(&cluster.client()?).await?;
        issue(&mut http, "app").await?;
        issue(&mut http, "down").await?;
        down.stop()?;

        restore_and_resume(&mut cluster, &snapshot).await?;
        wait_for_failed_pass(&mut cluster).await?;
        ensure_users(&up, &[])?;

        add_connection(&mut http, "later", &up).await?;
        let on_searched = plant_orphan(&mut http, "app", &up).await?;
        let on_added = plant_orphan(&mut http, "later", &up).await?;

        fail_over(&mut cluster).await?;
        wait_for_failed_pass(&mut cluster).await?;
        ensure_users(&up, &[&on_searched, &on_added])?;

        down.resume()?;
        wait_for_completion(&mut cluster).await?;
        ensure_users(&down, &[])
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_stored_completion_does_not_cover_the_next_restore() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        let snapshot = save(&cluster.client()?).await?;
        restore_and_resume(&mut cluster, &snapshot).await?;
        wait_for_completion(&mut cluster).await?;

        let with_completion = save(&cluster.client()?).await?;
        for _ in 0..2 {
            issue(&mut http, "app").await?;
            restore_and_resume(&mut cluster, &with_completion).await?;
            wait_for_no_users(&database).await?;
        }

        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn pending_connections_can_be_repointed_deleted_and_remounted() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        add_connection(&mut http, "deleted", &database).await?;
        for name in ["pg", "deleted"] {
            break_connection(&mut http, name, &database).await?;
        }

        let snapshot = save(&cluster.client()?).await?;
        configure_connection(&mut http, "pg", &database).await?;
        let lost = issue(&mut http, "app").await?;

        restore_and_resume(&mut cluster, &snapshot).await?;
        wait_for_failed_pass(&mut cluster).await?;
        http.request("DELETE", "db/config/deleted", "").await?.must_be(204)?;
        http.request("POST", "sys/remount", r#"{"from":"db","to":"moved"}"#).await?.must_be(200)?;

        reactivate(&mut cluster).await?;
        wait_for_failed_pass(&mut cluster).await?;
        ensure_users(&database, &[&lost])?;

        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let mut fields = database.connection();
        fields["password"] = json!("admin-pw");
        http.request("POST", "moved/config/pg", &fields.to_string()).await?.must_be(204)?;

        wait_for_completion(&mut cluster).await?;
        wait_for_problem(&cluster, 0, PROBLEM, false).await?;
        ensure_users(&database, &[])
    });
}

#[test]
#[ignore = "system: other programs"]
fn an_unfinished_search_spares_the_users_of_a_survivor() {
    run(async |scenario| {
        let (mut cluster, mut database, mut http) =
            with_server_on::<Postgres>(scenario, ServerOptions::new(2)?, ("1h", "1h")).await?;
        let demote = format!("raft demote {}", cluster.node(1)?.name);
        operator(&cluster, 0, &demote, "successfully")?;

        let snapshot = save(&cluster.client()?).await?;
        let lost = issue(&mut http, "app").await?;
        database.stop()?;
        restore_and_resume(&mut cluster, &snapshot).await?;
        wait_for_failed_pass(&mut cluster).await?;

        // After this read, the replica has applied the restore.
        http.request("GET", "db/roles/app", "").await?.must_be(200)?;
        cluster.node_mut(0)?.kill();
        database.resume()?;

        recover(&mut cluster, 1, "").await?;
        let mut http = Http::connect(&cluster, 1, cluster.root().expose()).await?;
        let of_survivor = issue(&mut http, "app").await?;
        cluster.node_mut(1)?.kill();

        reactivate(&mut cluster).await?;
        wait_until("the lost user is dropped", DB_TIMEOUT, async || {
            ensure!(!database.users()?.contains(&lost), "it exists");
            Ok(())
        })
        .await?;
        ensure_users(&database, &[&of_survivor])?;

        // The survivor has inherited the record, but makes a search of its own.
        wait_for_completion(&mut cluster).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        issue(&mut http, "app").await?;
        cluster.node_mut(0)?.kill();

        cluster.restart(1).await?;
        cluster.unseal(1).await?;
        cluster.root_at(1)?.resume_expiration().await?;
        let check = async || ensure_users(&database, &[&of_survivor]);
        Ok(wait_until("the old cluster's user is dropped", DB_TIMEOUT, check).await?)
    });
}

/// The fixture is a cluster that 0.5.0 has restored, so it has no record of a search.
#[test]
#[ignore = "system: other programs"]
fn a_restore_by_an_earlier_release_is_searched() {
    run(async |scenario| {
        let database = Postgres::launch(scenario)?;
        let mut cluster = StoredData::load("251fe6f3-static").open_data_directory(scenario).await?;
        let mut http = Http::plain(cluster.node(0)?.api, cluster.root().expose()).await?;
        http.request("POST", "sys/mounts/db", r#"{"type":"database"}"#).await?.must_be(204)?;
        add_connection(&mut http, "pg", &database).await?;

        plant_orphan(&mut http, "pg", &database).await?;
        cluster.client()?.resume_expiration().await?;
        wait_for_no_users(&database).await?;
        wait_for_completion(&mut cluster).await
    });
}

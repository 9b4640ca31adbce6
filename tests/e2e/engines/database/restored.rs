//! Database users after a snapshot restore, which pauses lease expiration until an operator resumes
//! it.

use super::*;
use crate::operations::backup::{restore, save};
use crate::run;

/// A user created after the snapshot is marked in PostgreSQL as created by Tenure, but has no lease
/// after the restore, so it must be dropped.
#[test]
#[ignore = "system: other programs"]
fn users_missing_from_the_snapshot_are_dropped() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        let response = http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let user_in_snapshot = User::from_response(&response)?;
        let root = cluster.client()?;
        let file = save(&root).await?;
        let response = http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let user_after_snapshot = User::from_response(&response)?;
        restore(&root, &file, false).await?;
        cluster.wait_active().await?;
        // Nothing is dropped until an operator resumes expiration.
        tokio::time::sleep(Duration::from_secs(5)).await;
        ensure!(database.users()?.len() == 2, "a user was dropped too early");
        root.resume_expiration().await?;
        Ok(wait_until("the user created after the snapshot is dropped", DB_TIMEOUT, async || {
            match database.users()? {
                users if users == [user_in_snapshot.name.as_str()] => Ok(()),
                users => Err(failure!("{users:?}, without {}", user_after_snapshot.name)),
            }
        })
        .await?)
    });
}

/// Fails if pausing expiration also blocks the cleanup after a revocation.
#[test]
#[ignore = "system: other programs"]
fn revocations_drop_users_while_expiration_is_held() {
    run(async |scenario| {
        let (mut cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("1h", "1h")).await?;
        let (root, client) = (cluster.root(), cluster.client()?);
        let file = save(&client).await?;
        restore(&client, &file, false).await?;
        cluster.wait_active().await?;
        for revoke in [
            "auth/token/revoke",
            "auth/token/revoke-orphan",
            "sys/leases/revoke-prefix/auth/token/create",
            "sys/leases/revoke-prefix/db",
        ] {
            let create = async |http: &mut Http| {
                let created = http.request("POST", "auth/token/create", r#"{"ttl":"1h"}"#);
                created.await?.text("/auth/client_token")
            };
            let token = create(&mut http).await?;
            // A child token forces the revocation to go through background cleanup.
            create(http.with_token(&token)).await?;
            User::from_response(&http.request("GET", "db/creds/app", "").await?)?;
            let body = if revoke.starts_with("auth") {
                json!({ "token": token }).to_string()
            } else {
                String::new()
            };
            let revoked = http.with_token(root.expose()).request("POST", revoke, &body).await?;
            revoked.must_be(204)?;
            wait_for_no_users(&database).await?;
            scenario.log(format!("{revoke} dropped the user"));
        }

        // An expired user remains, and its lease stays visible, until it is revoked explicitly.
        let short = json!({"creation_statements": CREATION, "default_ttl": "5s"});
        write_role(&mut http, "short", short).await?;
        let user = User::from_response(&http.request("GET", "db/creds/short", "").await?)?;
        wait_until("the lease is reported as expired", DB_TIMEOUT, async || {
            let lease = client.lookup_lease(&user.lease).await?;
            ensure!(lease.expire_time.is_none(), "it is still valid");
            Ok(())
        })
        .await?;
        ensure!(
            database.users()? == [user.name],
            "the user was dropped while expiration was paused"
        );
        client.revoke_lease(&user.lease).await?;
        ensure!(database.users()?.is_empty(), "the user has outlived its revocation");
        Ok(())
    });
}

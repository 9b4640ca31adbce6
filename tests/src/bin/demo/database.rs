//! Demonstrates dynamic PostgreSQL credentials. The lease survives the loss of the active node, and
//! the database user is revoked with the service's token.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tenure_client::proto::{MountRequest, WriteRequest};
use tenure_client::{Client, Secret};
use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, until};

use crate::stage::{Stage, hint, say};

const ADMIN: &str = "CREATE ROLE tenure LOGIN CREATEROLE PASSWORD 'change-me'";
const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";
/// The demo fails if the user can still log in this long after its token is revoked.
const REFUSED_WITHIN: Duration = Duration::from_secs(1);

/// A database and the credentials leased to a service.
pub struct Lent {
    database: Postgres,
    token: Secret,
    lease: String,
    name: String,
    password: String,
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn write(client: &Client, path: &str, data: Value) -> Outcome<()> {
    let request = WriteRequest {
        path: path.to_owned(),
        data: data.to_string().into_bytes(),
        ..WriteRequest::default()
    };
    client.write(request).await.map(drop).map_err(text)
}

async fn mount(client: &Client, path: &str, kind: &str) -> Outcome<()> {
    let request = MountRequest {
        path: path.to_owned(),
        r#type: kind.to_owned(),
        ..MountRequest::default()
    };
    client.mount(request).await.map(drop).map_err(text)
}

/// Issues database credentials. Returns `None` if PostgreSQL is not installed.
pub async fn lend(
    stage: &mut Stage,
    cluster: &mut ServerCluster,
    logs: &Path,
) -> Outcome<Option<Lent>> {
    stage.step("Issue dynamic PostgreSQL credentials to a service");
    if postgres::programs().is_none() {
        say("skipped: PostgreSQL is not installed (Debian package \"postgresql\")");
        return Ok(None);
    }
    let database = Postgres::start(logs)?;
    database.sql(ADMIN)?;
    say(format!("PostgreSQL is listening on {}", database.address));
    let (admin, standby) = (cluster.client()?, cluster.standby().await?);
    mount(&admin, "database", "database").await?;
    mount(&admin, "auth/userpass", "userpass").await?;
    let place = database.address;
    let url =
        format!("postgresql://{{{{username}}}}:{{{{password}}}}@{place}/postgres?sslmode=disable");
    let connection = json!({
        "plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "tenure",
        "password": "change-me", "allowed_roles": "*",
    });
    write(&admin, "database/config/shop", connection).await?;
    let role = json!({"db_name": "shop", "creation_statements": CREATION, "default_ttl": "10m"});
    write(&admin, "database/roles/orders", role).await?;
    let policy = r#"path "database/creds/orders" { capabilities = ["read"] }"#;
    admin.write_policy("orders", policy).await.map_err(text)?;
    let service = json!({"password": "made up", "token_policies": "orders", "token_ttl": "1h"});
    write(&admin, "auth/userpass/users/orders", service).await?;

    let node = cluster.node(standby)?;
    let proof = json!({"password": "made up"}).to_string();
    let login = node.client_of(&Secret::new("none"));
    let login = login.login("userpass/login/orders", proof.as_bytes());
    let token = Secret::new(login.await.map_err(text)?.auth.client_token);
    let client = node.client_of(&token);
    let made = client
        .read("database/creds/orders", &[])
        .await
        .map_err(text)?;
    let data: Value = serde_json::from_slice(&made.data).map_err(text)?;
    let field = |name: &str| data[name].as_str().unwrap_or_default().to_owned();
    let lent = Lent {
        database,
        token,
        lease: made.lease_id.clone(),
        name: field("username"),
        password: field("password"),
    };
    if !lent.database.admits(&lent.name, &lent.password) {
        return Err("the new database user cannot log in".to_owned());
    }
    say(format!(
        "the service logs in and receives the database user {} with a 10-minute lease",
        lent.name
    ));
    say(format!(
        "its password, {}, was generated for this lease only",
        hint(&lent.password)
    ));
    Ok(Some(lent))
}

impl Lent {
    /// Renews the lease after the issuing node has died, then revokes it by revoking its token.
    pub async fn end(
        self,
        stage: &mut Stage,
        cluster: &ServerCluster,
        killed: usize,
    ) -> Outcome<()> {
        stage.step("Renew the lease through another server, then revoke the service's token");
        let others: Vec<_> = (0..cluster.nodes.len())
            .filter(|index| *index != killed)
            .collect();
        let admin = cluster.client_of(&others)?;
        let client = admin.with_token(self.token.clone()).map_err(text)?;
        let renewed = client.renew_lease(&self.lease, None).await.map_err(text)?;
        let seconds = renewed.lease_duration.map_or(0, |left| left.seconds);
        say(format!(
            "renewed for {seconds} s, although the server that issued it is down"
        ));
        admin.revoke_token(&self.token).await.map_err(text)?;
        let revoked = Instant::now();
        until("the database rejects the user", SOON, async || {
            match self.database.admits(&self.name, &self.password) {
                true => Err("the user can still log in"),
                false => Ok(()),
            }
        })
        .await?;
        let took = revoked.elapsed();
        if took > REFUSED_WITHIN {
            return Err(format!("revoking the database user took too long: {took:?}"));
        }
        say(format!(
            "the database rejects the user {} ms after the revocation",
            took.as_millis()
        ));
        Ok(())
    }
}

//! Demonstrates dynamic PostgreSQL credentials. The lease survives the loss of the active node, and
//! the database user is revoked with the service's token.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tenure_client::proto::{MountRequest, WriteRequest};
use tenure_client::{Client, Secret};
use tenure_tests::postgres::{self, Postgres};
use tenure_tests::server_cluster::{Outcome, ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::stage::{Stage, abbreviate, detail};

const CREATE_ADMIN_SQL: &str = "CREATE ROLE tenure LOGIN CREATEROLE PASSWORD 'change-me'";
const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'";
/// The demo fails if the user can still log in this long after its token is revoked.
const REVOCATION_LIMIT: Duration = Duration::from_secs(1);

/// A database and the credentials leased to a service.
pub struct LeasedUser {
    database: Postgres,
    token: Secret,
    lease: String,
    name: String,
    password: String,
}

fn error_string(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn write(client: &Client, path: &str, data: Value) -> Outcome<()> {
    let request = WriteRequest {
        path: path.to_owned(),
        data: data.to_string().into_bytes(),
        ..WriteRequest::default()
    };
    client.write(request).await.map(drop).map_err(error_string)
}

async fn mount(client: &Client, path: &str, kind: &str) -> Outcome<()> {
    let request = MountRequest {
        path: path.to_owned(),
        r#type: kind.to_owned(),
        ..MountRequest::default()
    };
    client.mount(request).await.map(drop).map_err(error_string)
}

/// Issues database credentials. Returns `None` if PostgreSQL is not installed.
pub async fn issue(
    stage: &mut Stage,
    cluster: &mut ServerCluster,
    logs: &Path,
) -> Outcome<Option<LeasedUser>> {
    stage.step("Issue dynamic PostgreSQL credentials to a service");
    if postgres::bin_dir().is_none() {
        detail("skipped: PostgreSQL is not installed (Debian package \"postgresql\")");
        return Ok(None);
    }
    let database = Postgres::start(logs)?;
    database.sql(CREATE_ADMIN_SQL)?;
    detail(format!("PostgreSQL is listening on {}", database.address));
    let (admin, standby) = (cluster.client()?, cluster.standby().await?);
    mount(&admin, "database", "database").await?;
    mount(&admin, "auth/userpass", "userpass").await?;
    let address = database.address;
    let url = format!(
        "postgresql://{{{{username}}}}:{{{{password}}}}@{address}/postgres?sslmode=disable"
    );
    let connection = json!({
        "plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "tenure",
        "password": "change-me", "allowed_roles": "*",
    });
    write(&admin, "database/config/shop", connection).await?;
    let role = json!({"db_name": "shop", "creation_statements": CREATION, "default_ttl": "10m"});
    write(&admin, "database/roles/orders", role).await?;
    let policy = r#"path "database/creds/orders" { capabilities = ["read"] }"#;
    admin
        .write_policy("orders", policy)
        .await
        .map_err(error_string)?;
    let service = json!({"password": "made up", "token_policies": "orders", "token_ttl": "1h"});
    write(&admin, "auth/userpass/users/orders", service).await?;

    let node = cluster.node(standby)?;
    let credentials = json!({"password": "made up"}).to_string();
    let login = node.client_with_token(&Secret::new("none"));
    let login = login.login("userpass/login/orders", credentials.as_bytes());
    let token = Secret::new(login.await.map_err(error_string)?.auth.client_token);
    let client = node.client_with_token(&token);
    let secret = client
        .read("database/creds/orders", &[])
        .await
        .map_err(error_string)?;
    let data: Value = serde_json::from_slice(&secret.data).map_err(error_string)?;
    let field = |name: &str| data[name].as_str().unwrap_or_default().to_owned();
    let user = LeasedUser {
        database,
        token,
        lease: secret.lease_id.clone(),
        name: field("username"),
        password: field("password"),
    };
    if !user.database.can_log_in(&user.name, &user.password) {
        return Err("the new database user cannot log in".to_owned());
    }
    detail(format!(
        "the service logs in and receives the database user {} with a 10-minute lease",
        user.name
    ));
    detail(format!(
        "its password, {}, was generated for this lease only",
        abbreviate(&user.password)
    ));
    Ok(Some(user))
}

impl LeasedUser {
    /// Renews the lease after the issuing node has died, then revokes it by revoking its token.
    pub async fn renew_and_revoke(
        self,
        stage: &mut Stage,
        cluster: &ServerCluster,
        killed: usize,
    ) -> Outcome<()> {
        stage.step("Renew the lease through another server, then revoke the service's token");
        let others: Vec<_> = (0..cluster.nodes.len())
            .filter(|index| *index != killed)
            .collect();
        let admin = cluster.client_for_nodes(&others)?;
        let client = admin.with_token(self.token.clone()).map_err(error_string)?;
        let renewed = client
            .renew_lease(&self.lease, None)
            .await
            .map_err(error_string)?;
        let seconds = renewed.lease_duration.map_or(0, |left| left.seconds);
        detail(format!(
            "renewed for {seconds} s, although the server that issued it is down"
        ));
        admin
            .revoke_token(&self.token)
            .await
            .map_err(error_string)?;
        let revoked = Instant::now();
        wait_until("the database rejects the user", WAIT_TIMEOUT, async || {
            if self.database.can_log_in(&self.name, &self.password) {
                Err("the user can still log in")
            } else {
                Ok(())
            }
        })
        .await?;
        let took = revoked.elapsed();
        if took > REVOCATION_LIMIT {
            return Err(format!(
                "revoking the database user took too long: {took:?}"
            ));
        }
        detail(format!(
            "the database rejects the user {} ms after the revocation",
            took.as_millis()
        ));
        Ok(())
    }
}

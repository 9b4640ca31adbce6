//! Dynamic users in a real PostgreSQL. No user outlives its lease or appears after it, whatever is
//! interrupted.

#[macro_use]
mod contract;

mod admin;
mod backlog;
mod bulk_cleanup;
mod concurrent;
mod fixture;
mod hosts;
mod interrupted;
mod lifecycle;
mod mysql;
mod namespaces;
mod orphan_search;
mod ownership;
mod postgres;
mod providers;
mod recovered_secret;
mod regions;
mod restored;
mod revocation;
mod rotation;
mod server;
mod statements;
mod stubborn;
mod two_users;
mod watch;

use std::time::Duration;

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::postgres::Postgres;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, wait_until};

use self::server::TestDatabase;
use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, start};

/// The timeout for operations that involve the database.
const DB_TIMEOUT: Duration = Duration::from_secs(60);
/// An X.509 version 1 certificate for the user `admin`, and its key.
const VERSION_1_CLIENT: &str = include_str!("version_1_client.pem");

/// Creates the connection's admin user, which can create roles but is not a superuser.
const CREATE_ADMIN_SQL: &str = "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'admin-pw';
    CREATE ROLE app; GRANT app TO admin WITH ADMIN OPTION;
    CREATE TABLE orders (id int); GRANT SELECT ON orders TO app";
const CREATION: &str = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; \
    GRANT app TO \"{{name}}\"";

/// A dynamic database user.
#[derive(Clone, Debug)]
struct User {
    name: String,
    password: String,
    lease: String,
}

impl User {
    fn from_response(response: &HttpResponse) -> TestResult<Self> {
        Ok(Self {
            name: response.text("/data/username")?,
            password: response.text("/data/password")?,
            lease: response.text("/lease_id")?,
        })
    }
}

/// Starts three nodes and a database with two roles that use the given TTLs: `app`, and `slow`,
/// whose users take four seconds to create.
async fn with_server<D: TestDatabase>(
    scenario: &Scenario,
    ttls: (&str, &str),
) -> TestResult<(ServerCluster, D, Http)> {
    with_server_on(scenario, ServerOptions::new(3)?.with_elections(), ttls).await
}

/// Like [`with_server`], for tests of forwarding, in which the leader does not change.
async fn with_stable_server<D: TestDatabase>(
    scenario: &Scenario,
    ttls: (&str, &str),
) -> TestResult<(ServerCluster, D, Http)> {
    with_server_on(scenario, ServerOptions::new(3)?, ttls).await
}

/// Like [`with_server`], with one node.
async fn with_single_server<D: TestDatabase>(
    scenario: &Scenario,
    ttls: (&str, &str),
) -> TestResult<(ServerCluster, D, Http)> {
    with_server_on(scenario, ServerOptions::new(1)?, ttls).await
}

async fn with_server_on<D: TestDatabase>(
    scenario: &Scenario,
    options: ServerOptions,
    (ttl, max_ttl): (&str, &str),
) -> TestResult<(ServerCluster, D, Http)> {
    let database = D::launch(scenario)?;
    scenario.log("the database is up");
    let mut cluster = start(scenario, options).await?;
    let node = if cluster.nodes.len() > 1 { cluster.standby().await? } else { 0 };
    let mut http = Http::connect(&cluster, node, cluster.root().expose()).await?;
    let mounted = http.request("POST", "sys/mounts/db", r#"{"type":"database"}"#);
    mounted.await?.must_be(204)?;
    configure_connection(&mut http, "pg", &database).await?;
    for (role, statements) in [("app", D::CREATION), ("slow", D::SLOW_CREATION)] {
        let role_body = json!({
            "db_name": "pg",
            "creation_statements": statements,
            "default_ttl": ttl,
            "max_ttl": max_ttl,
        });
        let (path, role_body) = (format!("db/roles/{role}"), role_body.to_string());
        http.request("POST", &path, &role_body).await?.must_be(204)?;
    }
    Ok((cluster, database, http))
}

/// Configures a connection with this name.
async fn configure_connection(
    http: &mut Http,
    name: &str,
    database: &impl TestDatabase,
) -> TestResult {
    let mut connection = database.connection();
    for (field, value) in [("username", "admin"), ("password", "admin-pw"), ("allowed_roles", "*")]
    {
        connection[field] = json!(value);
    }
    let (path, connection) = (format!("db/config/{name}"), connection.to_string());
    let written = http.request("POST", &path, &connection).await?;
    written.must_be(204).map(drop)
}

/// Writes a role of the connection `pg`.
async fn write_role(http: &mut Http, name: &str, mut statements: serde_json::Value) -> TestResult {
    statements["db_name"] = json!("pg");
    let (path, statements) = (format!("db/roles/{name}"), statements.to_string());
    let written = http.request("POST", &path, &statements).await?;
    written.must_be(204).map(drop)
}

/// Kills the active node, and connects as root to its successor.
async fn fail_over(cluster: &mut ServerCluster) -> TestResult<Http> {
    let active = cluster.wait_active().await?;
    cluster.node_mut(active)?.kill();
    let next = cluster.wait_active_except(&[active]).await?;
    Http::connect(cluster, next, cluster.root().expose()).await
}

/// Waits until the database has no dynamic users.
async fn wait_for_no_users(database: &impl TestDatabase) -> TestResult {
    wait_until("all users are gone", DB_TIMEOUT, async || match database.users()? {
        users if users.is_empty() => Ok(()),
        users => Err(failure!("{users:?}")),
    })
    .await?;
    Ok(())
}

/// Waits until no lease under `db` remains, including those pending revocation.
async fn wait_for_no_leases(http: &mut Http) -> TestResult {
    wait_until("all leases are gone", DB_TIMEOUT, async || {
        let listed = http.request("LIST", "sys/leases/lookup/db", "").await?;
        listed.must_be(404).map(drop)
    })
    .await?;
    Ok(())
}

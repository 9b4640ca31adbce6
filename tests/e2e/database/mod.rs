//! Dynamic users in a real PostgreSQL. No user outlives its lease or appears after it, whatever is
//! interrupted.

mod admin;
mod broken_off;
mod fixture;
mod hosts;
mod lives;
mod ownership;
mod restored;
mod revocation;
mod rotation;
mod stubborn;

use std::time::Duration;

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::postgres::Postgres;
use tenure_tests::server_cluster::{Outcome, ServerCluster, until};

use crate::http_client::{Answer, Http};
use crate::{ensure, text, three};

/// The timeout for operations that involve the database.
const BOUND: Duration = Duration::from_secs(60);

/// Creates the connection's admin user, which can create roles but is not a superuser.
const ADMIN: &str = "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'admin-pw';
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
    fn of(answer: &Answer) -> Outcome<Self> {
        Ok(Self {
            name: answer.text("/data/username")?,
            password: answer.text("/data/password")?,
            lease: answer.text("/lease_id")?,
        })
    }
}

/// Starts three nodes and a database with two roles that use the given TTLs: `app`, and `slow`,
/// whose users take four seconds to create.
async fn with_database(
    scenario: &Scenario,
    (ttl, max_ttl): (&str, &str),
) -> Outcome<(ServerCluster, Postgres, Http)> {
    let database = Postgres::start(&scenario.logs())?;
    database.sql(ADMIN)?;
    scenario.say("the database is up");
    let mut cluster = three(scenario).await?;
    let (standby, root) = (cluster.standby().await?, cluster.root());
    let mut http = Http::to(&cluster, standby, root.expose()).await?;
    let mounted = http.ask("POST", "sys/mounts/db", r#"{"type":"database"}"#);
    mounted.await?.must_be(204)?;
    connect(&mut http, "pg", &database).await?;
    let slow = format!("{CREATION}; SELECT pg_sleep(4)");
    for (role, statements) in [("app", CREATION), ("slow", slow.as_str())] {
        let role_of = json!({
            "db_name": "pg",
            "creation_statements": statements,
            "default_ttl": ttl,
            "max_ttl": max_ttl,
        });
        let (path, role_of) = (format!("db/roles/{role}"), role_of.to_string());
        http.ask("POST", &path, &role_of).await?.must_be(204)?;
    }
    Ok((cluster, database, http))
}

/// Configures a connection with this name.
async fn connect(http: &mut Http, name: &str, database: &Postgres) -> Outcome<()> {
    let url = format!(
        "postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable",
        database.address
    );
    let connection = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": url,
        "username": "admin",
        "password": "admin-pw",
        "allowed_roles": "*",
    });
    let (path, connection) = (format!("db/config/{name}"), connection.to_string());
    let written = http.ask("POST", &path, &connection).await?;
    written.must_be(204).map(drop)
}

/// Writes a role of the connection `pg`.
async fn role(http: &mut Http, name: &str, mut statements: serde_json::Value) -> Outcome<()> {
    statements["db_name"] = json!("pg");
    let (path, statements) = (format!("db/roles/{name}"), statements.to_string());
    let written = http.ask("POST", &path, &statements).await?;
    written.must_be(204).map(drop)
}

/// Kills the active node, and connects as root to its successor.
async fn fail_over(cluster: &mut ServerCluster) -> Outcome<Http> {
    let active = cluster.wait_active().await?;
    cluster.node_mut(active)?.kill();
    let next = cluster.wait_active_but(&[active]).await?;
    Http::to(cluster, next, cluster.root().expose()).await
}

/// Waits until the database has no dynamic users.
async fn no_user_is_left(database: &Postgres) -> Outcome<()> {
    until("all users are gone", BOUND, async || {
        match database.users()? {
            users if users.is_empty() => Ok(()),
            users => Err(format!("{users:?}")),
        }
    })
    .await
}

/// Waits until no lease under `db` remains, including those pending revocation.
async fn no_lease_is_left(http: &mut Http) -> Outcome<()> {
    until("all leases are gone", BOUND, async || {
        let listed = http.ask("LIST", "sys/leases/lookup/db", "").await?;
        listed.must_be(404).map(drop)
    })
    .await
}

//! Dynamic users, static roles and root rotation in a real MariaDB, or in MySQL with
//! `make suite S=mysql-8`. Starting a server takes seconds, so each test runs several checks.

mod connections;
mod contract;
mod guide;
mod passwords;
mod restored;
mod users;

use std::path::PathBuf;

use serde_json::{Value, json};
use tenure_tests::mysql::Mysql;
use tenure_tests::server_cluster::{ServerCluster, wait_until};
use tenure_tests::{Process, Scenario};

use super::{DB_TIMEOUT, User, fixture::expect_error, wait_for_no_leases, with_single_server};
use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, run, single_node};

/// Creates a table, the connection's admin, and an admin with the fewest privileges that can issue
/// users.
const SETUP_SQL: &str = "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT);
    CREATE USER admin IDENTIFIED BY 'admin-pw'; GRANT ALL ON *.* TO admin WITH GRANT OPTION;
    CREATE USER limited IDENTIFIED BY 'limited-pw'; GRANT CREATE USER ON *.* TO limited;
    GRANT SELECT ON shop.* TO limited WITH GRANT OPTION";
const CREATE_USER: &str = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; \
    GRANT SELECT ON shop.* TO '{{name}}'@'%';";

fn url(database: &Mysql, parameters: &str) -> String {
    let credentials = "{{username}}:{{password}}";
    let address = database.address;
    format!("{credentials}@tcp({address})/?timeout=30s&{parameters}")
}

/// One node with the engine at `db`, the connections `admin` and `limited`, and the role `app`.
struct Fixture {
    database: Mysql,
    http: Http,
    logs: PathBuf,
    cluster: ServerCluster,
}

impl Fixture {
    async fn start(scenario: &Scenario) -> TestResult<Self> {
        let database = Mysql::start(&scenario.logs())?;
        database.sql(SETUP_SQL)?;
        let cluster = single_node(scenario).await?;
        let mut db = Self {
            database,
            http: Http::connect(&cluster, 0, cluster.root().expose()).await?,
            logs: scenario.logs(),
            cluster,
        };
        let mounted = db.http.request("POST", "sys/mounts/db", r#"{"type":"database"}"#);
        mounted.await?.must_be(204)?;
        db.connect("admin", json!({})).await?.must_be(204)?;
        let limited = json!({"username": "limited", "password": "limited-pw"});
        db.connect("limited", limited).await?.must_be(204)?;
        db.write_role("app", "admin", (CREATE_USER, "")).await?;
        Ok(db)
    }

    async fn post(&mut self, path: &str, fields: Value) -> TestResult<HttpResponse> {
        let (path, fields) = (format!("db/{path}"), fields.to_string());
        self.http.request("POST", &path, &fields).await
    }

    async fn get(&mut self, path: &str) -> TestResult<HttpResponse> {
        self.http.request("GET", &format!("db/{path}"), "").await
    }

    /// Writes a connection. Omitted fields default to logging in as `admin` without TLS.
    async fn connect(&mut self, name: &str, mut fields: Value) -> TestResult<HttpResponse> {
        for (field, default) in [
            ("plugin_name", "mysql-database-plugin"),
            ("connection_url", url(&self.database, "tls=false").as_str()),
            ("username", "admin"),
            ("password", "admin-pw"),
            ("allowed_roles", "*"),
        ] {
            if fields[field].is_null() {
                fields[field] = json!(default);
            }
        }
        self.post(&format!("config/{name}"), fields).await
    }

    async fn write_role(
        &mut self,
        name: &str,
        connection: &str,
        (creation, revocation): (&str, &str),
    ) -> TestResult {
        let fields = json!({
            "db_name": connection,
            "creation_statements": creation,
            "revocation_statements": revocation,
        });
        let written = self.post(&format!("roles/{name}"), fields).await?;
        written.must_be(204).map(drop)
    }

    async fn issue(&mut self, role: &str) -> TestResult<User> {
        User::from_response(&self.get(&format!("creds/{role}")).await?.must_be(200)?)
    }

    /// Issues a user of a role with these creation and revocation statements.
    async fn issue_with(&mut self, connection: &str, statements: (&str, &str)) -> TestResult<User> {
        self.write_role("custom", connection, statements).await?;
        self.issue("custom").await
    }

    async fn revoke(&mut self, user: &User) -> TestResult<HttpResponse> {
        let lease = json!({"lease_id": user.lease}).to_string();
        self.http.request("POST", "sys/leases/revoke", &lease).await
    }

    /// Revokes a user, and checks that once the call succeeds, the user has no session and has
    /// accounts only for `hosts` (one per line).
    async fn revoke_leaving(&mut self, user: &User, hosts: &str) -> TestResult {
        let revoke = async || self.revoke(user).await?.must_be(204);
        wait_until("the user is revoked", DB_TIMEOUT, revoke).await?;
        self.expect_query(&count_sessions_sql(&user.name), "0")?;
        self.expect_login(&user.name, &user.password, false)?;
        self.expect_hosts(&user.name, hosts)
    }

    /// Opens a session that stays open in a transaction.
    async fn open_session(&self, name: &str, password: &str) -> TestResult<Process> {
        let statements = "USE shop; BEGIN; SELECT * FROM orders; DO SLEEP(600)";
        let client = self.database.as_user(name, password, statements);
        let session = Process::spawn(client, &self.logs, name)?;
        let sleeping = format!("{} AND STATE = 'User sleep'", count_sessions_sql(name));
        let is_open = async || self.expect_query(&sleeping, "1");
        wait_until("the session is open", DB_TIMEOUT, is_open).await?;
        Ok(session)
    }

    fn expect_query(&self, query: &str, expected: &str) -> TestResult {
        let found = self.database.sql(query)?;
        ensure!(found == expected, "{query}: got {found:?}, expected {expected:?}");
        Ok(())
    }

    /// Checks the hosts of a user's accounts, which are given one per line.
    fn expect_hosts(&self, name: &str, hosts: &str) -> TestResult {
        let query = format!("SELECT Host FROM mysql.user WHERE User = '{name}' ORDER BY 1");
        self.expect_query(&query, hosts)
    }

    fn expect_login(&self, name: &str, password: &str, succeeds: bool) -> TestResult {
        ensure!(
            self.database.can_log_in(name, password) == succeeds,
            "the login of {name} should have succeeded: {succeeds}"
        );
        Ok(())
    }
}

/// Returns a query that counts the sessions that `open_session` opened for a user. Other sessions,
/// such as those of login checks, can stay listed for a moment after their client has left.
fn count_sessions_sql(name: &str) -> String {
    format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
         WHERE USER = BINARY '{name}' AND DB = 'shop'"
    )
}

//! One node and one PostgreSQL server, for tests of what Tenure does in the database.

use std::path::PathBuf;

use serde_json::Value;
use tenure_tests::Process;
use tenure_tests::server_cluster::ServerOptions;

use super::*;
use crate::TestResult;

/// Revocation statements that keep the user.
pub(super) const DISABLE_LOGIN_SQL: &str = r#"ALTER ROLE "{{name}}" NOLOGIN"#;

/// The engine is mounted at `db`, with the connection `pg` and the role `app`.
pub(super) struct Fixture {
    pub database: Postgres,
    pub http: Http,
    logs: PathBuf,
    pub cluster: ServerCluster,
}

impl Fixture {
    pub async fn start(scenario: &Scenario) -> TestResult<Self> {
        let database = Postgres::start(&scenario.logs())?;
        database.sql(CREATE_ADMIN_SQL)?;
        let cluster = crate::start(scenario, ServerOptions::new(1)?).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let mounted = http.request("POST", "sys/mounts/db", r#"{"type":"database"}"#);
        mounted.await?.must_be(204)?;
        configure_connection(&mut http, "pg", &database).await?;
        write_role(&mut http, "app", json!({"creation_statements": CREATION})).await?;
        Ok(Self { database, http, logs: scenario.logs(), cluster })
    }

    /// Writes a role that runs the `extra` SQL after creating each user, and `revocation` to revoke
    /// it.
    pub async fn write_role(&mut self, name: &str, extra: &str, revocation: &str) -> TestResult {
        let statements = json!({
            "creation_statements": [CREATION, extra],
            "revocation_statements": revocation,
        });
        write_role(&mut self.http, name, statements).await
    }

    /// Updates the connection `pg`.
    pub async fn configure(&mut self, fields: Value) -> TestResult<HttpResponse> {
        let fields = fields.to_string();
        self.http.request("POST", "db/config/pg", &fields).await
    }

    pub async fn issue(&mut self, role: &str) -> TestResult<User> {
        let path = format!("db/creds/{role}");
        User::from_response(&self.http.request("GET", &path, "").await?.must_be(200)?)
    }

    pub async fn revoke(&mut self, user: &User) -> TestResult<HttpResponse> {
        let lease = json!({"lease_id": user.lease}).to_string();
        self.http.request("POST", "sys/leases/revoke", &lease).await
    }

    /// Revokes a user, and checks that the user can no longer log in and has no open database
    /// session when the call returns.
    pub async fn revoke_fully(&mut self, user: &User) -> TestResult {
        self.revoke(user).await?.must_be(204)?;
        ensure!(
            !self.database.can_log_in(&user.name, &user.password),
            "{} can still log in",
            user.name
        );
        self.expect_query(&count_sessions_sql(user), "0")
    }

    /// Opens a session that runs `statements` and then stays open, in the same transaction.
    pub async fn open_session(&self, user: &User, statements: &str) -> TestResult<Process> {
        let statements = format!("{statements}; SELECT pg_sleep(600)");
        let mut client = self.database.as_user(&user.name, &user.password, &statements);
        // The application name still identifies the session after its user is dropped.
        client.env("PGAPPNAME", &user.name);
        let session = Process::spawn(client, &self.logs, &user.name)?;
        let sleeping = format!("{} AND wait_event = 'PgSleep'", count_sessions_sql(user));
        wait_until("the session is open", DB_TIMEOUT, async || self.expect_query(&sleeping, "1"))
            .await?;
        Ok(session)
    }

    /// Runs statements as a user, and returns their output or error.
    pub fn run_as(&self, (name, password): (&str, &str), statements: &str) -> TestResult<String> {
        let mut client = self.database.as_user(name, password, statements);
        let output = client.output()?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into())
        }
    }

    /// Checks the result of a query that the superuser runs.
    pub fn expect_query(&self, query: &str, expected: &str) -> TestResult {
        let found = self.database.sql(query)?;
        ensure!(found == expected, "{query}: got {found:?}, expected {expected:?}");
        Ok(())
    }
}

impl User {
    pub(super) fn credentials(&self) -> (&str, &str) {
        (&self.name, &self.password)
    }
}

pub(super) fn count_sessions_sql(user: &User) -> String {
    let name = &user.name;
    format!("SELECT count(*) FROM pg_stat_activity WHERE application_name = '{name}'")
}

/// Checks that a request was rejected with a message that contains `expected`.
pub(super) fn expect_error(response: HttpResponse, expected: &str) -> TestResult {
    let response = response.must_be(400)?;
    ensure!(response.body.contains(expected), "no {expected:?} in {}", response.body);
    Ok(())
}

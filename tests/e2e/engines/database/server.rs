//! What the tests of interruptions need from a database server, so that they run against each type.

use serde_json::Value;

use super::*;
use crate::TestResult;

/// A running database server with the user `admin`, whose password is `admin-pw`.
pub(super) trait TestDatabase: Sized {
    /// Statements that create a user.
    const CREATION: &str;
    /// Statements that take four seconds to create a user.
    const SLOW_CREATION: &str;
    /// Statements that take four seconds to renew a user, and enable its login.
    const SLOW_RENEWAL: &str;
    /// Statements that take four seconds to drop a user.
    const SLOW_REVOCATION: &str;
    /// Statements that take two seconds to set a password, and add it to the table `rotations`. The
    /// server completes them even if the client is gone.
    const SLOW_ROTATION: &str;

    fn launch(scenario: &Scenario) -> TestResult<Self>;
    /// Returns the connection's `plugin_name` and `connection_url`.
    fn connection(&self) -> Value;
    /// Creates the table `rotations`, and the user `report` with the password `first`. Returns the
    /// connection fields to set so that `rotations` receives passwords in plaintext.
    fn prepare_rotations(&self) -> TestResult<Value>;
    /// Returns the password that was last added to `rotations`.
    fn last_rotated_password(&self) -> TestResult<String>;
    /// Returns the IDs of the sessions that are running a slow statement for Tenure.
    fn slow_sessions(&self) -> TestResult<Vec<String>>;
    /// Keeps a session from finishing its slow statement, or lets it continue.
    fn set_stalled(&self, session: &str, is_stalled: bool) -> TestResult;
    fn terminate(&self, session: &str) -> TestResult;
    fn can_log_in(&self, user: &str, password: &str) -> bool;
    /// Returns the existing users that Tenure created.
    fn users(&self) -> TestResult<Vec<String>>;
}

impl TestDatabase for Postgres {
    const CREATION: &str = CREATION;
    const SLOW_CREATION: &str = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';
        GRANT app TO "{{name}}"; SELECT pg_sleep(4)"#;
    const SLOW_RENEWAL: &str =
        r#"ALTER ROLE "{{name}}" LOGIN VALID UNTIL '{{expiration}}'; SELECT pg_sleep(4)"#;
    const SLOW_REVOCATION: &str = r#"SELECT pg_sleep(4); DROP ROLE "{{name}}""#;
    const SLOW_ROTATION: &str = r#"ALTER ROLE "{{name}}" PASSWORD '{{password}}'; SELECT pg_sleep(2);
        INSERT INTO rotations VALUES ('{{password}}')"#;

    fn launch(scenario: &Scenario) -> TestResult<Self> {
        let database = Postgres::start(&scenario.logs())?;
        database.sql(CREATE_ADMIN_SQL)?;
        Ok(database)
    }

    fn connection(&self) -> Value {
        let credentials = "{{username}}:{{password}}";
        let url = format!("postgresql://{credentials}@{}/postgres?sslmode=disable", self.address);
        json!({"plugin_name": "postgresql-database-plugin", "connection_url": url})
    }

    fn prepare_rotations(&self) -> TestResult<Value> {
        self.sql(
            "CREATE ROLE report LOGIN PASSWORD 'first'; GRANT report TO admin WITH ADMIN OPTION;
            CREATE TABLE rotations (password text, at timestamptz DEFAULT clock_timestamp());
            GRANT INSERT ON rotations TO admin",
        )?;
        Ok(json!({"password_authentication": "password"}))
    }

    fn last_rotated_password(&self) -> TestResult<String> {
        Ok(self.sql("SELECT password FROM rotations ORDER BY at DESC LIMIT 1")?)
    }

    fn slow_sessions(&self) -> TestResult<Vec<String>> {
        let query =
            "SELECT pid FROM pg_stat_activity WHERE usename = 'admin' AND wait_event = 'PgSleep'";
        Ok(self.sql(query)?.lines().map(str::to_owned).collect())
    }

    fn set_stalled(&self, session: &str, is_stalled: bool) -> TestResult {
        self.set_backend_paused(session, is_stalled)?;
        Ok(())
    }

    fn terminate(&self, session: &str) -> TestResult {
        self.sql(&format!("SELECT pg_terminate_backend({session})"))?;
        Ok(())
    }

    fn can_log_in(&self, user: &str, password: &str) -> bool {
        Postgres::can_log_in(self, user, password)
    }

    fn users(&self) -> TestResult<Vec<String>> {
        Ok(Postgres::users(self)?)
    }
}
